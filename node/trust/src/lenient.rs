//! Chains that OpenSSL accepts and webpki refuses for their form: the peer's certificate is of version 1 or says `CA:TRUE`, or a
//! certificate has critical policies. OpenSSL reads policies only on request, and Redis makes none.
//!
//! webpki gets copies in the form that it wants, and judges all else: the path, times, purposes and constraints.
//!
//! Invariant: a signature is always verified over the bytes of the original.

use crate::x509;
use der::asn1::AnyRef;
use der::{Decode, Encode, Header, Reader, SliceReader, Tag, TagNumber, Tagged};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor,
    UnixTime,
};
use webpki::{EndEntityCert, KeyUsage};

/// Object identifiers of RFC 5280, with their heads.
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 19];
const POLICIES: &[u8] = &[6, 3, 0x55, 0x1d, 32];
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };

/// The certificates that a peer has shown.
pub struct Chain<'a> {
    /// The peer's own is the first.
    copies: Vec<Restated<'a>>,
}

impl<'a> Chain<'a> {
    /// `None`: the peer's own is no certificate, or the chain has none of these forms.
    pub fn new(own: &'a CertificateDer<'_>, others: &'a [CertificateDer<'_>]) -> Option<Chain<'a>> {
        let mut copies = vec![Restated::without(own, &[BASIC_CONSTRAINTS, POLICIES])?];
        copies.extend(others.iter().filter_map(|other| Restated::without(other, &[POLICIES])));
        copies.iter().any(|copy| copy.signed != copy.original).then_some(Chain { copies })
    }

    pub fn verify(
        &self,
        roots: &[TrustAnchor<'_>],
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let over: Vec<_> =
            algorithms.iter().map(|&algorithm| OverOriginals { algorithm, copies: &self.copies }).collect();
        let over: Vec<_> = over.iter().map(|each| each as &dyn SignatureVerificationAlgorithm).collect();
        let all: Vec<_> = self.copies.iter().map(|copy| CertificateDer::from(&copy.whole[..])).collect();
        let own = EndEntityCert::try_from(&all[0])?;
        own.verify_for_usage(&over, roots, &all[1..], now, usage, None, None).map(drop)
    }
}

/// A copy of a certificate, of version 3 and without some extensions.
#[derive(Debug)]
struct Restated<'a> {
    whole: Vec<u8>,
    /// The part that stands for `original`.
    signed: Vec<u8>,
    /// What the issuer signed.
    original: &'a [u8],
}

impl<'a> Restated<'a> {
    fn without(certificate: &'a [u8], left_out: &[&[u8]]) -> Option<Restated<'a>> {
        let outline = x509::outline(certificate)?;
        let mut fields = if outline.is_v1 { VERSION_3.to_vec() } else { Vec::new() };
        for field in elements(outline.signed)? {
            let any = AnyRef::from_der(field).ok()?;
            if any.tag() != EXTENSIONS {
                fields.extend(field);
                continue;
            }
            let is_left_out = |contents: &[u8]| left_out.iter().any(|id| contents.starts_with(id));
            let mut kept = elements(any.value())?;
            kept.retain(|extension| !x509::sequence(extension).is_some_and(is_left_out));
            if !kept.is_empty() {
                fields.extend(with_head(EXTENSIONS, &with_head(Tag::Sequence, &kept.concat())?)?);
            }
        }
        let signed = with_head(Tag::Sequence, &fields)?;
        let signature = x509::sequence(certificate)?.strip_prefix(outline.signed)?;
        let whole = with_head(Tag::Sequence, &[&signed, signature].concat())?;
        Some(Restated { whole, signed, original: outline.signed })
    }
}

/// The elements of a SEQUENCE, each with its head.
pub(crate) fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut reader = SliceReader::new(x509::sequence(sequence)?).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes().ok())).collect()
}

fn with_head(tag: Tag, contents: &[u8]) -> Option<Vec<u8>> {
    let mut room = [0; 8];
    let head = Header::new(tag, contents.len().try_into().ok()?).encode_to_slice(&mut room).ok()?;
    Some([head, contents].concat())
}

/// An algorithm that is asked about a copy, and verifies its original.
#[derive(Debug)]
struct OverOriginals<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    copies: &'a [Restated<'a>],
}

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let copy = self.copies.iter().find(|copy| copy.signed == message).ok_or(InvalidSignature)?;
        self.algorithm.verify_signature(key, copy.original, signature)
    }
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }
    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

#[cfg(test)]
mod tests {
    use crate::Trust;
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair,
    };
    use rustls::pki_types::UnixTime;
    use std::sync::Arc;

    type Made = CertifiedIssuer<'static, KeyPair>;

    /// It says `CA:TRUE`, unless that is changed.
    fn make(name: &str, by: Option<&Made>, change: fn(&mut CertificateParams)) -> Made {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        match by {
            Some(issuer) => Made::signed_by(params, key, issuer).unwrap(),
            None => Made::self_signed(params, key).unwrap(),
        }
    }

    fn add_critical(params: &mut CertificateParams, id: &[u64]) {
        let mut extension = CustomExtension::from_oid_content(id, vec![0x30, 6, 0x30, 4, 6, 2, 0x2a, 3]);
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
    }

    fn is_trusted(root: &Made, own: &[u8], others: &[&Made]) -> bool {
        is_trusted_by_any(&[root], own, others)
    }

    fn is_trusted_by_any(roots: &[&Made], own: &[u8], others: &[&Made]) -> bool {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let trust =
            Arc::new(Trust::new(roots.iter().map(|root| root.der().clone()).collect(), provider).unwrap());
        let others: Vec<_> = others.iter().map(|other| other.der().clone()).collect();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_700_000_000));
        trust.of_clients(true).unwrap().verify_client_cert(&own.into(), &others, now).is_ok()
    }

    #[test]
    fn a_peer_may_be_an_authority_and_policies_may_be_critical() {
        let root = make("root", None, |_| ());
        let middle = make("middle", Some(&root), |p| add_critical(p, &[2, 5, 29, 32]));
        let own = make("own", Some(&middle), |p| add_critical(p, &[2, 5, 29, 32]));
        assert!(is_trusted(&root, own.der(), &[&middle]));
        assert!(!is_trusted(&root, own.der(), &[]));
        assert!(
            !is_trusted(&make("root", None, |_| ()), own.der(), &[&middle]),
            "the same name, another key"
        );
    }

    #[test]
    fn an_authority_that_has_expired_vouches_for_nobody_and_spoils_no_other() {
        let expired = make("old", None, |p| p.not_after = rcgen::date_time_ymd(2000, 1, 1));
        let valid = make("new", None, |_| ());
        for kind in [|_: &mut CertificateParams| (), |p: &mut CertificateParams| p.is_ca = IsCa::NoCa] {
            let holds = |by| is_trusted_by_any(&[&expired, &valid], make("own", Some(by), kind).der(), &[]);
            assert!(holds(&valid) && !holds(&expired));
        }
    }

    #[test]
    fn all_other_rules_hold() {
        let root = make("root", None, |_| ());
        let holds = |of_upper, of_own| {
            let upper = make("upper", Some(&root), of_upper);
            let lower = make("lower", Some(&upper), |_| ());
            is_trusted(&root, make("own", Some(&lower), of_own).der(), &[&lower, &upper])
        };
        assert!(holds(|_| (), |_| ()));
        assert!(!holds(|p| p.is_ca = IsCa::NoCa, |_| ()));
        assert!(!holds(|p| p.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), |_| ()));
        assert!(!holds(|p| p.not_after = rcgen::date_time_ymd(2000, 1, 1), |_| ()));
        assert!(!holds(|_| (), |p| p.not_after = rcgen::date_time_ymd(2000, 1, 1)));
        assert!(!holds(|_| (), |p| p.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]));
        assert!(!holds(|_| (), |p| add_critical(p, &[1, 2, 3])));
    }

    #[test]
    fn no_byte_may_change_also_in_what_is_left_out() {
        let root = make("root", None, |_| ());
        let own = make("own", Some(&root), |p| add_critical(p, &[2, 5, 29, 32]));
        for at in 0..own.der().len() {
            let mut changed = own.der().to_vec();
            changed[at] ^= 1;
            assert!(!is_trusted(&root, &changed, &[]), "byte {at}");
        }
    }
}
