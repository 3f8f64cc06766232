//! Whose a certificate is: its serial number and its names (RFC 5280, 4.1). Nothing here says whether it is trusted.

use crate::lenient::elements;
use der::asn1::AnyRef;
use der::{Decode, Reader, SliceReader};

/// Where a certificate has a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NameKind {
    /// The first common name (CN) of the subject.
    Common,
    /// The subject's alternative names that are URIs.
    Uri,
}

/// Object identifiers 2.5.4.3 and 2.5.29.17, with their heads.
const COMMON_NAME: &[u8] = &[6, 3, 0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[6, 3, 0x55, 29, 17];
const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const URI_TAG: u8 = 0x86;

/// The names of this kind. A certificate that cannot be read has none.
pub fn names(certificate: &[u8], kind: NameKind) -> Vec<&[u8]> {
    match kind {
        NameKind::Common => common_name(certificate).into_iter().collect(),
        NameKind::Uri => uris(certificate).unwrap_or_default(),
    }
}

/// The serial number in hexadecimal digits, as OpenSSL prints it.
pub fn serial(certificate: &[u8]) -> Option<String> {
    let bytes = contents(fields(certificate)?.first()?)?;
    let bytes = bytes.strip_prefix(&[0]).filter(|rest| !rest.is_empty()).unwrap_or(bytes);
    Some(bytes.iter().map(|byte| format!("{byte:02X}")).collect())
}

fn common_name(certificate: &[u8]) -> Option<&[u8]> {
    const SUBJECT: usize = 4;
    for set in elements(fields(certificate)?.get(SUBJECT)?)? {
        let mut attributes = SliceReader::new(contents(set)?).ok()?;
        while !attributes.is_finished() {
            if let [COMMON_NAME, name] = elements(attributes.tlv_bytes().ok()?)?[..] {
                return contents(name);
            }
        }
    }
    None
}

fn uris(certificate: &[u8]) -> Option<Vec<&[u8]>> {
    let extensions = fields(certificate)?.into_iter().find(|field| field[0] == EXTENSIONS_TAG)?;
    let mut extensions = elements(contents(extensions)?)?.into_iter().filter_map(elements);
    let names = extensions.find(|parts| parts.first() == Some(&ALTERNATIVE_NAMES))?.pop()?;
    elements(contents(names)?)?.into_iter().filter(|name| name[0] == URI_TAG).map(contents).collect()
}

/// What the issuer has signed, from the serial number on.
fn fields(certificate: &[u8]) -> Option<Vec<&[u8]>> {
    let all = elements(elements(certificate)?.first()?)?;
    Some(all.into_iter().skip_while(|field| field[0] == VERSION_TAG).collect())
}

fn contents(element: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(element).ok().map(AnyRef::value)
}
