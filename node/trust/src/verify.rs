//! Whether a peer's certificate is to be trusted: a chain to one of the configured authorities. As in Redis names are not
//! compared: nodes are known by address, and a holder of a certificate of the authority is trusted.
//!
//! Two kinds are trusted that webpki refuses and OpenSSL takes: a certificate that is itself among the authorities, and
//! the chains of `lenient.rs`.

use crate::lenient::Chain;
use crate::x509;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use std::ops::RangeInclusive;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage};

/// The authorities.
#[derive(Debug)]
pub struct Trust {
    roots: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
    /// When each of them is valid, in seconds since 1970.
    dates: Vec<RangeInclusive<i64>>,
    algorithms: WebPkiSupportedAlgorithms,
    provider: Arc<CryptoProvider>,
}

impl Trust {
    /// `Err`: one of them is no certificate.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone())?;
        }
        let algorithms = provider.signature_verification_algorithms;
        let outlines = certificates.iter().map(|certificate| x509::outline(certificate));
        let dates = outlines.map(|o| o.map_or(0..=i64::MAX, |o| o.not_before_s..=o.not_after_s)).collect();
        Ok(Trust { roots: Arc::new(roots), certificates, dates, algorithms, provider })
    }

    /// Asks clients for certificates; `is_mandatory`: and closes those that have none.
    pub fn of_clients(self: &Arc<Trust>, is_mandatory: bool) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let builder = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), self.provider.clone());
        let builder = if is_mandatory { builder } else { builder.allow_unauthenticated() };
        let webpki = builder.build().map_err(|e| e.to_string())?;
        Ok(Arc::new(OfClients { trust: self.clone(), webpki }))
    }

    pub fn of_servers(self: &Arc<Trust>) -> Result<Arc<dyn ServerCertVerifier>, String> {
        let builder = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), self.provider.clone());
        let webpki = builder.build().map_err(|e| e.to_string())?;
        Ok(Arc::new(OfServers { trust: self.clone(), webpki }))
    }

    /// webpki ignores the dates of authorities, and OpenSSL does not. For a certificate that is trusted otherwise.
    fn check_authority_dates(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_valid = |dates: &RangeInclusive<i64>| dates.contains(&(now.as_secs() as i64));
        if self.dates.iter().all(is_valid) || self.certificates.contains(certificate) {
            return Ok(());
        }
        let valid = self.roots.roots.iter().zip(&self.dates).filter(|(_, dates)| is_valid(dates));
        let (roots, algorithms) = (Vec::from_iter(valid.map(|(root, _)| root.clone())), self.algorithms.all);
        let verified = match Chain::new(certificate, others) {
            Some(chain) => chain.verify(&roots, algorithms, usage, now),
            None => EndEntityCert::try_from(certificate).and_then(|own| {
                own.verify_for_usage(algorithms, &roots, others, now, usage, None, None).map(drop)
            }),
        };
        verified.map_err(|_| CertificateError::Expired.into())
    }

    /// Whether a certificate that webpki refused for `error` is one of the kinds that we trust.
    fn second_look(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
        error: Error,
    ) -> Result<(), Error> {
        let Some(outline) = x509::outline(certificate) else { return Err(error) };
        let now_s = now.as_secs() as i64;
        if now_s < outline.not_before_s {
            return Err(CertificateError::NotValidYet.into());
        }
        if now_s > outline.not_after_s {
            return Err(CertificateError::Expired.into());
        }
        if self.certificates.iter().any(|authority| authority.as_ref() == certificate.as_ref()) {
            return Ok(());
        }
        let Some(chain) = Chain::new(certificate, others) else { return Err(error) };
        chain.verify(&self.roots.roots, self.algorithms.all, usage, now).map_err(|why| match why {
            webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer.into(),
            why => CertificateError::Other(rustls::OtherError(Arc::new(why))).into(),
        })
    }

    /// The signature of the handshake, also by the key of a certificate that webpki cannot read.
    fn verify_12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(outline) = unreadable_to_webpki(certificate) else {
            return rustls::crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let parts = x509::sequence(outline.key).and_then(x509::key_parts);
        let (kind, key) = parts.ok_or(CertificateError::BadEncoding)?;
        let schemes = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithms) = schemes.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        let is_valid = algorithms.iter().any(|a| {
            a.public_key_alg_id().as_ref() == kind
                && a.verify_signature(key, message, signed.signature()).is_ok()
        });
        match is_valid {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match unreadable_to_webpki(certificate) {
            None => rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms),
            Some(outline) => {
                let key = SubjectPublicKeyInfoDer::from(outline.key);
                rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
        }
    }
}

fn unreadable_to_webpki<'a>(certificate: &'a CertificateDer<'_>) -> Option<x509::Outline<'a>> {
    EndEntityCert::try_from(certificate).err().and_then(|_| x509::outline(certificate))
}

#[derive(Debug)]
struct OfClients {
    trust: Arc<Trust>,
    webpki: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for OfClients {
    fn client_auth_mandatory(&self) -> bool {
        self.webpki.client_auth_mandatory()
    }
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.webpki.verify_client_cert(certificate, others, now) {
            self.trust.second_look(certificate, others, KeyUsage::client_auth(), now, error)?;
        }
        self.trust.check_authority_dates(certificate, others, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_12(message, certificate, signed)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_13(message, certificate, signed)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

#[derive(Debug)]
struct OfServers {
    trust: Arc<Trust>,
    webpki: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for OfServers {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.webpki.verify_server_cert(certificate, others, name, ocsp, now) {
            // The name is looked at last: everything else holds.
            Ok(_)
            | Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => {}
            Err(error) => self.trust.second_look(certificate, others, KeyUsage::server_auth(), now, error)?,
        }
        self.trust.check_authority_dates(certificate, others, KeyUsage::server_auth(), now)?;
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_12(message, certificate, signed)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_13(message, certificate, signed)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
