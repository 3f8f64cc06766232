//! What there is to ask for, and who gets it.

use super::api::{Kept, Question};
use super::{access, metrics, ready, site};
use crate::env::Env;
use crate::shared::Shared;
use engine::Spec;
use http_body_util::Full;
use hyper::body::{Body, Bytes};
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName,
    HeaderValue, WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode, Uri};
use std::rc::Rc;
use std::sync::Arc;

/// An answer.
pub struct Page {
    status: StatusCode,
    content_type: &'static str,
    text: String,
    header: Option<(HeaderName, HeaderValue)>,
}

impl Page {
    /// A status and what it means here.
    pub fn sentence(status: StatusCode, text: &str) -> Page {
        let content_type = "text/plain; charset=utf-8";
        Page { status, content_type, text: format!("{text}\n"), header: None }
    }
    /// That the client has to log in.
    pub fn unauthorized(text: &str) -> Page {
        let scheme = HeaderValue::from_static("Basic realm=\"Shoal\", charset=\"UTF-8\"");
        let header = Some((WWW_AUTHENTICATE, scheme));
        Page { header, ..Page::sentence(StatusCode::UNAUTHORIZED, text) }
    }
    fn ok(content_type: &'static str, text: String) -> Page {
        Page { status: StatusCode::OK, content_type, text, header: None }
    }
    fn site() -> Page {
        let policy = HeaderValue::from_str(&site::policy()).expect("words and hashes");
        let header = Some((CONTENT_SECURITY_POLICY, policy));
        Page { header, ..Page::ok("text/html; charset=utf-8", site::HTML.clone()) }
    }
    /// A reply as JSON, or what an error reply says.
    fn reply(answer: Result<String, String>) -> Page {
        match answer {
            Ok(json) => Page::ok("application/json", json),
            Err(text) if text.starts_with("NOPERM") => Page::sentence(StatusCode::FORBIDDEN, &text),
            Err(text) => Page::sentence(StatusCode::BAD_REQUEST, &text),
        }
    }

    pub fn into_response(self) -> Response<Full<Bytes>> {
        let response = Response::builder()
            .status(self.status)
            .header(CONTENT_TYPE, self.content_type)
            .header(CACHE_CONTROL, "no-store")
            .header("x-content-type-options", "nosniff");
        let response = match self.header {
            Some((name, value)) => response.header(name, value),
            None => response,
        };
        response.body(Full::from(self.text)).expect("all headers are constants")
    }

    /// The answer to what was no request, which hyper does not send.
    pub fn into_bytes(self) -> Vec<u8> {
        let text = self.text.clone();
        let mut response = self.into_response();
        let headers = response.headers_mut();
        headers.insert(CONNECTION, "close".parse().expect("a constant"));
        headers.insert(CONTENT_LENGTH, text.len().into());
        let mut bytes = format!("HTTP/1.1 {}\r\n", response.status()).into_bytes();
        for (name, value) in response.headers() {
            bytes.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        bytes.extend([b"\r\n", text.as_bytes()].concat());
        bytes
    }
}

/// What there is, and the command that says the same: users need the right to run it.
enum Route {
    /// For everybody.
    Live,
    Ready,
    Metrics,
    Site,
    Reply(Question, &'static Spec),
}

impl Route {
    fn of<E: Env>(shared: &Shared<E>, uri: &Uri) -> Option<Route> {
        Some(match uri.path() {
            "/" => Route::Site,
            "/live" => Route::Live,
            "/metrics" => Route::Metrics,
            "/ready" => Route::Ready,
            path => {
                let question = Question::of(path.strip_prefix("/api/")?, uri.query().unwrap_or_default())?;
                let spec = question.spec(shared)?;
                Route::Reply(question, spec)
            }
        })
    }
    fn command(&self) -> Option<&'static str> {
        match self {
            Route::Live | Route::Ready => None,
            Route::Metrics => Some("info"),
            Route::Site => Some("observe|cluster"),
            Route::Reply(_, spec) => Some(&spec.full_name),
        }
    }
}

/// Answers a request: what bars it, or the page.
pub async fn answer<E: Env, B: Body>(
    shared: &Arc<Shared<E>>,
    kept: &Rc<Kept>,
    origin: access::Origin,
    request: &Request<B>,
) -> Page {
    let route = Route::of(shared, request.uri());
    let is_probe = matches!(route, Some(Route::Live | Route::Ready));
    if let Err(refusal) = access::admit(shared, origin, request, is_probe) {
        return refusal;
    }
    let Some(route) = route else {
        let text = "There are /, /metrics, /live and /ready.";
        return Page::sentence(StatusCode::NOT_FOUND, text);
    };
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        let header = Some((ALLOW, HeaderValue::from_static("GET, HEAD")));
        return Page {
            header,
            ..Page::sentence(StatusCode::METHOD_NOT_ALLOWED, "Only GET and HEAD are answered.")
        };
    }
    let visitor = route.command().map(|command| access::check(shared, origin, request.headers(), command));
    let visitor = match visitor.transpose() {
        Ok(visitor) => visitor,
        Err(refusal) => return refusal,
    };
    match route {
        Route::Live => Page::sentence(StatusCode::OK, "The server runs."),
        Route::Ready => match crate::health::obstacle(shared) {
            None => Page::sentence(
                StatusCode::OK,
                &format!("The server is ready for clients.{}", ready::remark(shared)),
            ),
            Some(why) => Page::sentence(StatusCode::SERVICE_UNAVAILABLE, &why),
        },
        Route::Metrics => Page::ok("text/plain; version=0.0.4; charset=utf-8", metrics::text(shared)),
        Route::Site => Page::site(),
        Route::Reply(question, _) => {
            let visitor = visitor.expect("each command needs a user");
            Page::reply(question.answer(shared, kept, &visitor).await)
        }
    }
}
