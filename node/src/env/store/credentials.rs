//! Where the credentials for S3 come from.
//!
//! Invariant: the machine's metadata service is asked only with `backup-credentials instance`. The library falls back to it if it is given
//! nothing complete.

use crate::config::bytes::to_path;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const NAMES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// Each source with the variables that it needs, and one that it may have.
const SOURCES: [(&[(&str, Key)], Option<(&str, Key)>); 4] = [
    (&[(NAMES[0], Key::AccessKeyId), (NAMES[1], Key::SecretAccessKey)], Some((NAMES[2], Key::Token))),
    (
        &[("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile), ("AWS_ROLE_ARN", Key::RoleArn)],
        Some(("AWS_ENDPOINT_URL_STS", Key::StsEndpoint)),
    ),
    (
        &[
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
        ],
        None,
    ),
    (&[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri)], None),
];

pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// `source` is the value of `backup-credentials`.
pub fn apply(builder: AmazonS3Builder, source: &str) -> Result<AmazonS3Builder, String> {
    if source == "instance" {
        return Ok(builder);
    }
    let named = source.strip_prefix("file:").map(to_path);
    let is_shared = named.is_none();
    if let Some(path) = named.or_else(|| shared_file(&variable)) {
        let file = CredentialFile { path, profile: variable("AWS_PROFILE"), is_shared };
        return file.read().map(|_| builder.with_credentials(Arc::new(file)));
    }
    Ok(of_environment(&variable)?
        .into_iter()
        .fold(builder, |builder, (key, value)| builder.with_config(key, value)))
}

/// The file of AWS's own tools, if a variable asks for it and none names another source.
fn shared_file(variable: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    if SOURCES.iter().any(|(needed, _)| variable(needed[0].0).is_some()) {
        return None;
    }
    let usual = || {
        variable("AWS_PROFILE").and(variable("HOME")).map(|home| Path::new(&home).join(".aws/credentials"))
    };
    variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(usual)
}

/// The settings of the first source whose first variable is set.
fn of_environment(variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<(Key, String)>, String> {
    let (needed, optional) = SOURCES.iter().find(|(needed, _)| variable(needed[0].0).is_some()).ok_or(
        "There are no credentials for S3. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or take them from file:PATH or instance",
    )?;
    let value = |(name, key): &(&str, Key)| {
        variable(name)
            .map(|value| (*key, value.trim().to_string()))
            .ok_or_else(|| format!("{} is set, but not {name}", needed[0].0))
    };
    let mut settings = needed.iter().map(value).collect::<Result<Vec<_>, _>>()?;
    settings.extend(optional.iter().flat_map(value));
    match settings.iter().all(|(_, value)| !value.contains(char::is_control)) {
        true => Ok(settings),
        false => Err("A variable with credentials for S3 has a control character".into()),
    }
}

/// It is read for each request, so it may be replaced at any time.
#[derive(Debug)]
struct CredentialFile {
    path: PathBuf,
    profile: Option<String>,
    /// It has the profiles of other programs too, so no other one stands in for a missing one.
    is_shared: bool,
}

impl CredentialFile {
    fn read(&self) -> Result<AwsCredential, String> {
        let text = |path: &Path| {
            std::fs::read(path)
                .map(|bytes| String::from_utf8_lossy(&proto::file_text::plain(&bytes)).into_owned())
        };
        let lines = match self.path.is_dir() {
            // A Secret of Kubernetes, with a file for each name.
            true => Ok(NAMES
                .map(|name| format!("{name}={}\n", text(&self.path.join(name)).unwrap_or_default().trim()))
                .concat()),
            false => text(&self.path).map_err(|error| error.to_string()),
        };
        lines
            .and_then(|lines| of_lines(self.profile_in(&lines)?))
            .map_err(|why| format!("The credentials in {} cannot be used: {why}", self.path.display()))
    }

    /// The lines of the profile that `AWS_PROFILE` names, or else all.
    fn profile_in<'a>(&self, text: &'a str) -> Result<&'a str, String> {
        let name = self.profile.as_deref().unwrap_or("default");
        match text.split_once(&format!("[{name}]")) {
            Some((_, rest)) => Ok(rest.split_once("\n[").map_or(rest, |(own, _)| own)),
            None if self.is_shared => Err(format!("it has no profile {name}")),
            None => Ok(text),
        }
    }
}

/// Takes lines as in `~/.aws/credentials` or in a shell script. Of several profiles `default` counts, or else the first.
fn of_lines(text: &str) -> Result<AwsCredential, String> {
    let profile = text.split_once("[default]").map_or(text, |(_, rest)| rest);
    let lines = profile
        .lines()
        .map(str::trim)
        .skip_while(|line| !line.contains('='))
        .take_while(|line| !line.starts_with('['));
    let pairs = Vec::from_iter(lines.filter_map(|line| line.trim_start_matches("export ").split_once('=')));
    let [key_id, secret_key, token] = NAMES.map(|name| {
        let (_, value) = pairs.iter().find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
        Some(value.trim().trim_matches(['"', '\'']).to_string())
            .filter(|value| !value.is_empty() && !value.contains(char::is_control))
    });
    let lacks = |at: usize| format!("{} is missing", NAMES[at]);
    Ok(AwsCredential {
        key_id: key_id.ok_or_else(|| lacks(0))?,
        secret_key: secret_key.ok_or_else(|| lacks(1))?,
        token,
    })
}

#[async_trait::async_trait]
impl CredentialProvider for CredentialFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.read()
            .map(Arc::new)
            .map_err(|why| object_store::Error::Generic { store: "S3", source: why.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_environment_is_an_error_and_no_fallback() {
        let of = |set: &[&str]| {
            of_environment(&|name| set.contains(&name).then(|| "x".into())).map(|all| all.len())
        };
        assert!(of(&[]).unwrap_err().starts_with("There are no credentials"));
        assert!(of(&["AWS_ROLE_ARN", NAMES[1]]).is_err());
        for (needed, _) in &SOURCES[..3] {
            assert_eq!(of(&[needed[0].0]), Err(format!("{} is set, but not {}", needed[0].0, needed[1].0)));
            assert_eq!(of(&[needed[0].0, needed[1].0]), Ok(2));
        }
        assert_eq!(of(&[NAMES[0], NAMES[1], NAMES[2], "AWS_WEB_IDENTITY_TOKEN_FILE"]), Ok(3));
    }

    #[test]
    fn a_profile_is_taken_from_the_shared_file() {
        let of = |set: &[&str]| shared_file(&|name| set.contains(&name).then(|| "x".into()));
        assert_eq!(of(&["AWS_PROFILE", "HOME"]), Some("x/.aws/credentials".into()));
        assert_eq!([of(&["HOME"]), of(&["AWS_PROFILE", "HOME", NAMES[0]])], [None, None]);
        let file = CredentialFile { path: PathBuf::new(), profile: Some("own".into()), is_shared: true };
        assert_eq!(file.profile_in("[own]\na=1\n[default]\na=2"), Ok("\na=1"));
        assert!(file.profile_in("[default]\na=2").is_err());
    }

    #[test]
    fn credentials_are_read_as_other_tools_write_them() {
        for text in [
            "[other]\r\naws_access_key_id=no\r\n[default]\r\naws_access_key_id = id\r\naws_secret_access_key = s=\r\n[x]\r\naws_session_token=no",
            "# mine\nexport AWS_ACCESS_KEY_ID=\"id\"\nexport AWS_SECRET_ACCESS_KEY='s='\nAWS_SESSION_TOKEN=\n",
            "[backup]\naws_secret_access_key=s=\naws_access_key_id=id\n",
        ] {
            let AwsCredential { key_id, secret_key, token } = of_lines(text).unwrap();
            assert_eq!((key_id.as_str(), secret_key.as_str(), token), ("id", "s=", None), "{text}");
        }
        assert_eq!(of_lines("AWS_ACCESS_KEY_ID=id").unwrap_err(), "AWS_SECRET_ACCESS_KEY is missing");
    }
}
