//! A bucket as the place of a backup, by `object_store`. Its requests run on a thread of their own, which ends with the store.

use super::transport::{Transport, explained, with_causes};
use super::{Access, credentials};
use crate::config::bytes::to_path;
use backup::store::{Bucket, Store};
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{BackoffConfig, Certificate, ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The library repeats a request that gets 5xx, 429 or no answer, with exponential backoff and jitter, as S3's manual advises.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(10),
        base: 2.0,
    },
    max_retries: usize::MAX,
    // Temporary credentials are renewed five minutes before they expire, and a request is signed once.
    retry_timeout: Duration::from_secs(120),
};

pub struct S3 {
    bucket: Arc<AmazonS3>,
    /// Empty, or it ends with a slash.
    prefix: String,
    runtime: tokio::runtime::Handle,
    transport: Transport,
    _running: tokio::sync::oneshot::Sender<()>,
}

impl S3 {
    pub fn open(bucket: Bucket, access: &Access) -> Result<S3, String> {
        let prefix = if bucket.prefix.is_empty() { String::new() } else { format!("{}/", bucket.prefix) };
        Path::parse(&prefix).map_err(|error| error.to_string())?;
        let transport = Transport::default();
        let builder =
            builder(bucket, &access.ca_file, &credentials::variable)?.with_http_connector(transport.clone());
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
        Ok(S3 { bucket: Arc::new(bucket), prefix, runtime, transport, _running })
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
        self.transport.clock_ahead_ms()
    }

    fn trouble(&self) -> Option<String> {
        self.transport.trouble()
    }
}

/// What the place does not say comes from the usual variables.
fn builder(
    bucket: Bucket,
    ca_file: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<AmazonS3Builder, String> {
    let first_of = |names: [&str; 2]| names.into_iter().find_map(variable);
    let region = bucket.region.or_else(|| first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]));
    let endpoint = bucket.endpoint.or_else(|| first_of(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]));
    let ca_file =
        if ca_file.is_empty() { variable("AWS_CA_BUNDLE").unwrap_or_default() } else { ca_file.into() };
    let has_option =
        |name: &str, value: &str| bucket.options.iter().any(|own| own.0 == name && own.1 == value);
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options(endpoint.as_deref(), &ca_file)?)
        .with_bucket_name(&bucket.name)
        .with_region(region.unwrap_or_else(|| "us-east-1".into()))
        .with_disable_bulk_delete(true)
        .with_retry(RETRIES);
    // Object Lock needs a checksum.
    if !has_option("checksum_algorithm", "none") {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (name, value) in bucket.options.iter().filter(|(name, _)| *name != "checksum_algorithm") {
        builder = builder.with_config(name.parse().map_err(|error| with_causes(&error))?, value);
    }
    let Some(mut endpoint) = endpoint else { return Ok(builder) };
    // The library expects the bucket in such an endpoint.
    let with_bucket = format!("://{}.", bucket.name);
    if has_option("virtual_hosted_style_request", "true") && !endpoint.contains(&with_bucket) {
        endpoint = endpoint.replacen("://", &with_bucket, 1);
    }
    Ok(builder.with_endpoint(checked(endpoint.trim_end_matches('/').into())?))
}

/// The library panics at a URL that it cannot read.
fn checked(endpoint: String) -> Result<String, String> {
    let is_valid = endpoint.parse::<hyper::Uri>().is_ok() && url::Url::parse(&endpoint).is_ok();
    if is_valid { Ok(endpoint) } else { Err(format!("The endpoint {endpoint} is no URL")) }
}

fn options(endpoint: Option<&str>, ca_file: &str) -> Result<ClientOptions, String> {
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    let options = ClientOptions::new().with_timeout_disabled().with_allow_http(is_plain);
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

#[cfg(test)]
mod tests {
    use super::*;
    use backup::store::Address;
    use object_store::aws::AmazonS3ConfigKey as Key;

    fn setting(place: &str, key: &str) -> Option<String> {
        let Ok(Address::S3(bucket)) = Address::parse(place) else { panic!("{place} is no bucket") };
        let variable = |name: &str| (name == "AWS_ENDPOINT_URL").then(|| "http://store:9000/".into());
        builder(bucket, "", &variable).unwrap().get_config_value(&key.parse::<Key>().unwrap())
    }

    #[test]
    fn options_and_variables_reach_the_library() {
        let encrypted = "s3://b?server_side_encryption=aws:kms&sse_kms_key_id=alias/k";
        for (place, key, value) in [
            ("s3://b", "endpoint", Some("http://store:9000")),
            ("s3://b?endpoint=http://own", "endpoint", Some("http://own")),
            ("s3://b?virtual_hosted_style_request=true", "endpoint", Some("http://b.store:9000")),
            ("s3://b?checksum_algorithm=none", "checksum_algorithm", None),
            (encrypted, "server_side_encryption", Some("aws:kms")),
            (encrypted, "sse_kms_key_id", Some("alias/k")),
        ] {
            assert_eq!(setting(place, key).as_deref(), value, "{place}");
        }
    }
}
