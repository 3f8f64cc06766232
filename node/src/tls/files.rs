//! Certificates and keys as they stand in files.

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use std::path::{Path, PathBuf};
use trust::x509;

/// A certificate with the chain behind it and its key. `Err`: the line for the log.
pub fn certified(
    certificate_file: &str,
    key_file: &str,
    password: &str,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, String> {
    let in_certificate = |why: String| format!("Failed to load certificate: {certificate_file}: {why}");
    let in_key = |why: String| format!("Failed to load private key: {key_file}: {why}");
    let text = std::fs::read(certificate_file).map_err(|e| in_certificate(e.to_string()))?;
    let chain = certificates(&text).map_err(in_certificate)?;
    let first = chain.first().ok_or_else(|| in_certificate("there is no certificate in it".into()))?;
    let outline = x509::outline(first).ok_or_else(|| in_certificate("it is no certificate".into()))?;
    let text = std::fs::read(key_file).map_err(|e| in_key(e.to_string()))?;
    let key = private_key(&text, password).map_err(in_key)?;
    let unusable = |e: rustls::Error| in_key(unusable(outline.key).unwrap_or_else(|| e.to_string()));
    let key = provider.key_provider.load_private_key(key).map_err(unusable)?;
    if key.public_key().is_some_and(|k| k.as_ref() != outline.key) {
        return Err(in_key("it is not the key of the certificate".into()));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// What is to be said of a kind of key that cannot be used. `None`: the kind is not why. `public`: the key in the certificate.
fn unusable(public: &[u8]) -> Option<String> {
    // Object identifiers of RFC 8410 and 8017.
    const ED448: &[u8] = &[0x2b, 0x65, 0x71];
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];
    let (algorithm, key) = x509::key_parts(x509::sequence(public)?)?;
    let has = |oid: &[u8]| algorithm.windows(oid.len()).any(|part| part == oid);
    // The modulus, with a dozen bytes round it.
    let bits = key.len() / 64 * 512;
    let what = match () {
        () if has(ED448) => "an Ed448 key".to_string(),
        () if has(RSA) && !(2048..=8192).contains(&bits) => format!("an RSA key of {bits} bits"),
        () => return None,
    };
    Some(format!(
        "it is {what}. Keys for TLS are on the curve P-256, P-384 or P-521, Ed25519, or RSA of 2048 to 8192 bits. This makes one: openssl \
         genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256"
    ))
}

/// Certificates of a file and of all files of a folder; either may be empty. `Err`: the line for the log.
pub fn authorities(file: &str, folder: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let fail = |what: &str, why: String| {
        format!("Failed to configure CA certificate(s) file/directory: {what}: {why}")
    };
    let mut found = Vec::new();
    if !file.is_empty() {
        let text = std::fs::read(file).map_err(|e| fail(file, e.to_string()))?;
        found = certificates(&text).map_err(|e| fail(file, e))?;
        if found.is_empty() {
            return Err(fail(file, "there is no certificate in it".into()));
        }
    }
    if !folder.is_empty() {
        for path in in_folder(folder).map_err(|e| fail(folder, e.to_string()))? {
            // Such folders hold keys and links as well.
            found.extend(read_certificates(&path).unwrap_or_default());
        }
    }
    found.sort_by(|a, b| a.as_ref().cmp(b.as_ref()));
    found.dedup();
    Ok(found)
}

/// What a folder holds, in order of name.
pub fn in_folder(folder: &str) -> std::io::Result<Vec<PathBuf>> {
    let mut paths: Vec<_> = std::fs::read_dir(folder)?.filter_map(|e| e.ok().map(|e| e.path())).collect();
    paths.sort();
    Ok(paths)
}

fn read_certificates(path: &Path) -> Option<Vec<CertificateDer<'static>>> {
    path.is_file().then_some(())?;
    certificates(&std::fs::read(path).ok()?).ok()
}

fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(text).collect::<Result<_, _>>().map_err(|e| e.to_string())
}

fn private_key(text: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, String> {
    const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
    let as_text = String::from_utf8_lossy(text);
    if let Some(start) = as_text.find(ENCRYPTED) {
        return decrypt(&as_text[start..], password);
    }
    if as_text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(
            "it is encrypted in the traditional format; `openssl pkcs8 -topk8` makes one that can be read"
                .into(),
        );
    }
    PrivateKeyDer::from_pem_slice(text).map_err(|e| e.to_string())
}

/// A key in PKCS #8 under a password.
fn decrypt(text: &str, password: &str) -> Result<PrivateKeyDer<'static>, String> {
    use pkcs8::{EncryptedPrivateKeyInfoRef, SecretDocument};
    if password.is_empty() {
        return Err("it is encrypted, and there is no password for it".into());
    }
    const END: &str = "-----END ENCRYPTED PRIVATE KEY-----";
    let end = text.find(END).map_or(text.len(), |at| at + END.len());
    let (_, document) = SecretDocument::from_pem(&text[..end]).map_err(|e| e.to_string())?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(document.as_bytes()).map_err(|e| e.to_string())?;
    let plain = encrypted.decrypt(password).map_err(|e| format!("it cannot be decrypted: {e}"))?;
    Ok(PrivatePkcs8KeyDer::from(plain.as_bytes().to_vec()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_cannot_be_read_say_why() {
        let error = |text: &str, password: &str| private_key(text.as_bytes(), password).unwrap_err();
        assert!(error("", "").contains("no items found"), "{}", error("", ""));
        let traditional =
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n-----END RSA PRIVATE KEY-----\n";
        assert!(error(traditional, "x").contains("traditional"));
        let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        assert!(error(encrypted, "").contains("no password"));
        assert!(private_key(encrypted.as_bytes(), "1234").is_err(), "rubbish in the right wrapping");
    }

    #[test]
    fn kinds_of_keys_that_cannot_be_used_are_named() {
        // Made by openssl genpkey and pkey -pubout: Ed448, RSA of 1024 bits, P-521, RSA of 5120 bits.
        let keys = include_bytes!("fixtures/public_keys.pem");
        let keys = rustls::pki_types::SubjectPublicKeyInfoDer::pem_slice_iter(keys).map(Result::unwrap);
        let said: Vec<_> = keys.map(|key| unusable(&key)).collect();
        let names = |said: &Option<String>, kind: &str| said.as_ref().is_some_and(|s| s.contains(kind));
        assert!(names(&said[0], "an Ed448 key.") && names(&said[1], "an RSA key of 1024 bits."), "{said:?}");
        assert_eq!(said[2..], [None, None]);
    }

    #[test]
    fn a_key_under_a_password() {
        // Made by: openssl genpkey -algorithm ed25519 -aes256 -pass pass:1234
        let text = include_str!("fixtures/encrypted.key");
        assert!(private_key(text.as_bytes(), "1234").is_ok());
        assert!(private_key(text.as_bytes(), "4321").unwrap_err().contains("cannot be decrypted"));
    }
}
