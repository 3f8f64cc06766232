//! One attempt at a request to S3. It ends when there is no progress, and reads the whole reply, so that the library repeats a request
//! whose reply is cut off. It also notes what the replies show: the store's clock, and the last failure.

use futures_util::TryStreamExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// For the first attempt at a small request, and for each piece of its reply. AWS advises two to four seconds.
const PATIENCE: Duration = Duration::from_secs(4);
/// An upload has longer by its size, since its progress cannot be seen. Choice: two megabits a second.
const UPLOAD_BYTES_PER_S: usize = 250_000;
/// Each timeout doubles the patience with that request, at most so often.
const DOUBLINGS_MAX: u32 = 5;
/// Requests whose timeouts are remembered. Beyond it all are forgotten.
const SLOW_REQUESTS_MAX: usize = 1000;
/// A store that has never answered gets so many attempts, since its address or its certificate is most likely wrong.
const FIRST_ATTEMPTS_MAX: u32 = 4;

#[derive(Clone, Default, Debug)]
pub struct Transport(Arc<Mutex<Seen>>);

#[derive(Default, Debug)]
struct Seen {
    clock_ahead_ms: Option<i64>,
    trouble: Option<String>,
    has_answered: bool,
    failures: u32,
    /// By URL.
    timeouts: BTreeMap<String, u32>,
}

#[derive(Debug)]
struct Attempts {
    client: HttpClient,
    transport: Transport,
}

impl Transport {
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        proto::lock(&self.0).clock_ahead_ms
    }

    pub fn trouble(&self) -> Option<String> {
        proto::lock(&self.0).trouble.clone()
    }
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Attempts { client, transport: self.clone() }))
    }
}

#[async_trait::async_trait]
impl HttpService for Attempts {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = request.uri().to_string();
        let timeouts = proto::lock(&self.transport.0).timeouts.remove(&url).unwrap_or(0);
        let result = self.exchange(request, 1 << timeouts).await;
        let mut seen = proto::lock(&self.transport.0);
        let Err(error) = result else { return result };
        if error.kind() == HttpErrorKind::Timeout {
            if seen.timeouts.len() >= SLOW_REQUESTS_MAX {
                seen.timeouts.clear();
            }
            seen.timeouts.insert(url, (timeouts + 1).min(DOUBLINGS_MAX));
        }
        (seen.trouble, seen.failures) = (Some(with_causes(&error)), seen.failures.saturating_add(1));
        let is_hopeless = error.kind() == HttpErrorKind::InvalidRequest
            || !seen.has_answered && seen.failures >= FIRST_ATTEMPTS_MAX;
        // Each request of a backup may be sent twice.
        Err(HttpError::new(if is_hopeless { HttpErrorKind::Unknown } else { HttpErrorKind::Request }, error))
    }
}

impl Attempts {
    async fn exchange(&self, request: HttpRequest, factor: u32) -> Result<HttpResponse, HttpError> {
        let upload = Duration::from_secs((request.body().content_length() / UPLOAD_BYTES_PER_S) as u64);
        let sent_ms = jiff::Timestamp::now().as_millisecond();
        let response = within((PATIENCE + upload) * factor, self.client.execute(request)).await?;
        self.note_answer(&response, sent_ms);
        let (head, body) = response.into_parts();
        let (mut pieces, mut body) = (body.bytes_stream(), Vec::new());
        while let Some(piece) = within(PATIENCE * factor, pieces.try_next()).await? {
            body.extend_from_slice(&piece);
        }
        let is_busy = head.status.is_server_error() || head.status.as_u16() == 429;
        let trouble =
            is_busy.then(|| explained(&format!("{} {}", head.status, String::from_utf8_lossy(&body))));
        proto::lock(&self.transport.0).trouble = trouble;
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    fn note_answer(&self, response: &HttpResponse, sent_ms: i64) {
        let mut seen = proto::lock(&self.transport.0);
        seen.has_answered = true;
        let parser = jiff::fmt::rfc2822::DateTimeParser::new();
        if let Some(Ok(date)) =
            response.headers().get("date").map(|date| parser.parse_timestamp(date.as_bytes()))
        {
            // It has whole seconds, and was read at some time during the request.
            let (ms, now_ms) = (date.as_millisecond(), jiff::Timestamp::now().as_millisecond());
            seen.clock_ahead_ms = Some((ms - now_ms).max(0) + (ms + 1000 - sent_ms).min(0));
        }
    }
}

async fn within<T>(time: Duration, work: impl Future<Output = Result<T, HttpError>>) -> Result<T, HttpError> {
    tokio::time::timeout(time, work).await.unwrap_or_else(|_| {
        let text = format!("no answer for {} s", time.as_secs());
        Err(HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, text)))
    })
}

pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| error.source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Of an error in XML, its code and its message. Its other parts may repeat credentials.
pub fn explained(text: &str) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let Some(code) = element("Code") else {
        let advice = if text.contains("redirect") {
            ". The bucket may be in another region: add region=NAME to the place"
        } else {
            ""
        };
        return format!("{text}{advice}");
    };
    let region = element("Region").map(|region| format!(" Add region={region} to the place."));
    format!(
        "{code}: {}{}",
        element("Message").unwrap_or_default(),
        region.filter(|_| code.starts_with("Authorization")).unwrap_or_default()
    )
}
