//! A bucket as the place of a backup, by `object_store`. Its requests run on a thread of their own, which ends with the store.

use super::{Access, credentials};
use crate::config::bytes::to_path;
use backup::store::Store;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::path::Path;
use object_store::{Certificate, ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use std::io;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

/// For one request. Choice: a piece of a base at one megabit a second.
const TIMEOUT: Duration = Duration::from_secs(150);
/// The library tries again so often, within about a second. The node itself goes on for ever.
const RETRIES: usize = 3;

pub struct S3 {
    bucket: Arc<AmazonS3>,
    /// Empty, or it ends with a slash.
    prefix: String,
    runtime: tokio::runtime::Handle,
    clock: Clock,
    _running: tokio::sync::oneshot::Sender<()>,
}

impl S3 {
    pub fn open(
        bucket: String,
        prefix: String,
        endpoint: Option<String>,
        region: Option<String>,
        access: &Access,
    ) -> Result<S3, String> {
        let prefix = if prefix.is_empty() { prefix } else { prefix + "/" };
        Path::parse(&prefix).map_err(|error| error.to_string())?;
        let region = region
            .or_else(|| credentials::variable("AWS_REGION"))
            .or_else(|| credentials::variable("AWS_DEFAULT_REGION"));
        let clock = Clock::default();
        let mut builder = AmazonS3Builder::new()
            .with_client_options(options(endpoint.as_deref(), &access.ca_file)?)
            .with_bucket_name(bucket)
            .with_region(region.unwrap_or_else(|| "us-east-1".into()))
            // Object Lock needs a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: RETRIES,
                retry_timeout: Duration::from_secs(20),
                ..RetryConfig::default()
            })
            .with_http_connector(clock.clone());
        builder = match endpoint {
            Some(endpoint) => builder.with_endpoint(checked(endpoint)?),
            None => builder,
        };
        let bucket =
            credentials::apply(builder, &access.credentials)?.build().map_err(|error| with_causes(&error))?;
        let (_running, ended) = tokio::sync::oneshot::channel();
        let (tell, told) = mpsc::channel();
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                _ = tell.send(Ok(runtime.handle().clone()));
                _ = runtime.block_on(ended);
            }
            Err(error) => _ = tell.send(Err(error)),
        };
        let spawned = std::thread::Builder::new().name("backup-store".into()).spawn(run);
        let runtime = spawned.and_then(|_| told.recv().map_err(io::Error::other)?);
        let runtime = runtime.map_err(|error| format!("The system refuses a thread: {error}"))?;
        Ok(S3 { bucket: Arc::new(bucket), prefix, runtime, clock, _running })
    }

    fn call<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        name: &str,
        request: impl FnOnce(Arc<AmazonS3>, Path) -> F,
    ) -> io::Result<T> {
        let request = request(
            self.bucket.clone(),
            Path::parse(format!("{}{name}", self.prefix)).map_err(io::Error::other)?,
        );
        let (tell, told) = mpsc::channel();
        self.runtime.spawn(async move { _ = tell.send(request.await) });
        told.recv().map_err(io::Error::other)?.map_err(|error| {
            let text = with_causes(&error);
            let is_missing =
                matches!(error, object_store::Error::NotFound { .. }) && !text.contains("NoSuchBucket");
            io::Error::new(
                if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other },
                explained(&text),
            )
        })
    }
}

impl Store for S3 {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let payload = bytes.to_vec().into();
        self.call(name, |bucket, path| async move { bucket.put(&path, payload).await.map(drop) })
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call(name, |bucket, path| async move { Ok(bucket.get(&path).await?.bytes().await?.into()) })
    }

    fn find(&self, name: &str) -> io::Result<()> {
        self.call(name, |bucket, path| async move { bucket.head(&path).await.map(drop) })
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let list = |bucket: Arc<AmazonS3>, path: Path| async move {
            bucket
                .list(Some(&path))
                .map_ok(|object| String::from(object.location))
                .try_collect::<Vec<_>>()
                .await
        };
        // A bucket that is missing is no empty place.
        let names = self.call(prefix, list).map_err(|error| io::Error::other(error.to_string()))?;
        let own = names.iter().filter_map(|name| name.strip_prefix(&self.prefix));
        Ok(own.filter(|name| name.starts_with(prefix)).map(String::from).collect())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match self.call(name, |bucket, path| async move { bucket.delete(&path).await }) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn clock_ahead_ms(&self) -> Option<i64> {
        *proto::lock(&self.clock.ahead_ms)
    }
}

/// The library panics at a URL that it cannot read.
fn checked(endpoint: String) -> Result<String, String> {
    let is_valid = endpoint.parse::<hyper::Uri>().is_ok() && url::Url::parse(&endpoint).is_ok();
    if is_valid { Ok(endpoint) } else { Err(format!("The endpoint {endpoint} is no URL")) }
}

fn options(endpoint: Option<&str>, ca_file: &str) -> Result<ClientOptions, String> {
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    let options = ClientOptions::new().with_timeout(TIMEOUT).with_allow_http(is_plain);
    if ca_file.is_empty() {
        // A system without authorities can still speak plain HTTP.
        let needs_none = is_plain && credentials::variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_none();
        return Ok(options.with_no_system_certificates(needs_none));
    }
    let unusable = |why: String| format!("The CA file {ca_file} cannot be used: {why}");
    let file = std::fs::read(to_path(ca_file)).map_err(|error| unusable(error.to_string()))?;
    let certificates = Certificate::from_pem_bundle(&proto::file_text::plain(&file))
        .map_err(|error| unusable(error.to_string()))?;
    if certificates.is_empty() {
        return Err(unusable("it has no certificate in PEM".into()));
    }
    Ok(certificates.into_iter().fold(options, ClientOptions::with_root_certificate))
}

fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| error.source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Of an error in XML, its code and its message. Its other parts may repeat credentials.
fn explained(text: &str) -> String {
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

/// Compares the `Date` of each answer with this machine's clock.
#[derive(Clone, Default, Debug)]
struct Clock {
    ahead_ms: Arc<Mutex<Option<i64>>>,
}

#[derive(Debug)]
struct Watched(HttpClient, Clock);

impl HttpConnector for Clock {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Watched(ReqwestConnector::default().connect(options)?, self.clone())))
    }
}

#[async_trait::async_trait]
impl HttpService for Watched {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let sent_ms = jiff::Timestamp::now().as_millisecond();
        let response = self.0.execute(request).await?;
        let date = response
            .headers()
            .get("date")
            .map(|date| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date.as_bytes()));
        if let Some(Ok(date)) = date {
            // It has whole seconds, and was read at some time during the request.
            let (ms, now_ms) = (date.as_millisecond(), jiff::Timestamp::now().as_millisecond());
            *proto::lock(&self.1.ahead_ms) = Some((ms - now_ms).max(0) + (ms + 1000 - sent_ms).min(0));
        }
        Ok(response)
    }
}
