//! The outline of an X.509 certificate (RFC 5280), as far as certificates of version 1 need it: webpki refuses them, but
//! `openssl x509 -req` makes them when it is given no extensions, and so do the scripts that Redis's documentation names.
//!
//! Invariant: no bytes make this panic, read beyond their end or reserve memory.

use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, UtcTime};
use der::{Decode, Reader, SliceReader, Tag, Tagged};

/// What stands in a certificate. Parts that webpki and rustls compare are kept in the form that these want.
#[derive(Debug, PartialEq, Eq)]
pub struct Outline<'a> {
    /// No version is named and nothing stands behind the key.
    pub is_v1: bool,
    /// What the issuer signed, with its head.
    pub signed: &'a [u8],
    /// Contents of the issuer's name.
    pub issuer: &'a [u8],
    /// Seconds since 1970.
    pub not_before_s: i64,
    pub not_after_s: i64,
    /// With its head.
    pub key: &'a [u8],
    /// Contents of the AlgorithmIdentifier of the signature.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
}

/// The algorithm (contents of its AlgorithmIdentifier) and the bits of a SubjectPublicKeyInfo's contents.
pub fn key_parts(contents: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut reader = SliceReader::new(contents).ok()?;
    let parts = (next_sequence(&mut reader)?, next_bits(&mut reader)?);
    reader.finish().ok()?;
    Some(parts)
}

/// Contents of the one SEQUENCE that `der` is.
pub fn sequence(der: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(der).ok().filter(|any| any.tag() == Tag::Sequence).map(AnyRef::value)
}

pub fn outline(der: &[u8]) -> Option<Outline<'_>> {
    let mut all = SliceReader::new(sequence(der)?).ok()?;
    let signed = all.tlv_bytes().ok()?;
    let (algorithm, signature) = (next_sequence(&mut all)?, next_bits(&mut all)?);
    all.finish().ok()?;
    let mut part = SliceReader::new(sequence(signed)?).ok()?;
    let has_version = Tag::peek(&part).ok()?.is_context_specific();
    if has_version {
        part.tlv_bytes().ok()?;
    }
    part.decode::<AnyRef>().ok().filter(|serial| serial.tag() == Tag::Integer)?;
    if next_sequence(&mut part)? != algorithm {
        return None;
    }
    let issuer = next_sequence(&mut part)?;
    let mut validity = SliceReader::new(next_sequence(&mut part)?).ok()?;
    let (not_before_s, not_after_s) = (next_time(&mut validity)?, next_time(&mut validity)?);
    let _subject = next_sequence(&mut part)?;
    let key = part.tlv_bytes().ok().filter(|key| sequence(key).is_some())?;
    let is_v1 = !has_version && part.is_finished();
    Some(Outline { is_v1, signed, issuer, not_before_s, not_after_s, key, algorithm, signature })
}

fn next_sequence<'a>(reader: &mut SliceReader<'a>) -> Option<&'a [u8]> {
    sequence(reader.tlv_bytes().ok()?)
}

/// A BIT STRING of whole bytes.
fn next_bits<'a>(reader: &mut SliceReader<'a>) -> Option<&'a [u8]> {
    reader.decode::<BitStringRef>().ok()?.as_bytes()
}

/// Seconds since 1970.
fn next_time(reader: &mut SliceReader<'_>) -> Option<i64> {
    let since = match Tag::peek(reader).ok()? {
        Tag::UtcTime => reader.decode::<UtcTime>().ok()?.to_unix_duration(),
        _ => reader.decode::<GeneralizedTime>().ok()?.to_unix_duration(),
    };
    since.as_secs().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(bytes: &[u8]) -> Option<i64> {
        next_time(&mut SliceReader::new(bytes).unwrap())
    }

    #[test]
    fn times_of_both_kinds() {
        assert_eq!(time(b"\x17\x0d700101000001Z"), Some(1));
        assert_eq!(time(b"\x17\x0d491231235959Z"), time(b"\x18\x0f20491231235959Z"));
        for bad in
            [&b"\x17\x0d701301000001Z"[..], b"\x17\x0c70010100000Z", b"\x17\x0d70010100000aZ", b"\x18\x01Z"]
        {
            assert_eq!(time(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_real_certificate_and_every_part_of_it() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate =
            rcgen::CertificateParams::new(["a.b".to_string()]).unwrap().self_signed(&key).unwrap();
        let der = certificate.der();
        let outline_ = outline(der).unwrap();
        assert!(!outline_.is_v1, "it has extensions");
        assert!(outline_.not_before_s < outline_.not_after_s);
        assert!(key_parts(sequence(outline_.key).unwrap()).is_some());
        for end in 0..der.len() {
            assert_eq!(outline(&der[..end]), None);
        }
        let mut bad = der.to_vec();
        for at in 0..bad.len() {
            for flip in [0x80, 0xFF, 1] {
                bad[at] ^= flip;
                let _ = outline(&bad);
                bad[at] ^= flip;
            }
        }
    }
}
