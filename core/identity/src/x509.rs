//! Reads the parts of a certificate that the library of TLS does not return (RFC 5280).

use std::iter;

/// Returns the attributes of the subject, each as the values of its object identifier and its text.
pub fn subject(certificate: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    // The algorithm, the issuer and the dates come before the subject.
    let subject = tagged(signed(certificate)?, SEQUENCE).nth(3)?;
    Some(tagged(subject, SET).flat_map(|set| tagged(set, SEQUENCE)))
}

/// Returns the content of the extension with this object identifier.
pub fn extension<'a>(certificate: &'a [u8], id: &[u8]) -> Option<&'a [u8]> {
    let all = first(first(signed(certificate)?, EXTENSIONS)?, SEQUENCE)?;
    let extension = tagged(all, SEQUENCE).find(|it| first(it, OBJECT_ID) == Some(id))?;
    Some(values(first(extension, OCTET_STRING)?).next()?.1)
}

/// Returns the content of each value with this tag.
pub fn tagged(der: &[u8], wanted: u8) -> impl Iterator<Item = &[u8]> {
    values(der).filter(move |(tag, _)| *tag == wanted).map(|(_, content)| content)
}

/// Returns the tag and the content of each value in DER, up to the first malformed one.
pub fn values(mut der: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    iter::from_fn(move || {
        let (tag, len, rest) = match *der {
            [tag, len @ ..=0x7f, ref rest @ ..] => (tag, len.into(), rest),
            [tag, 0x81, len, ref rest @ ..] => (tag, len.into(), rest),
            [tag, 0x82, high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]), rest),
            _ => return None,
        };
        let content;
        (content, der) = rest.split_at_checked(len.into())?;
        Some((tag, content))
    })
}

fn signed(certificate: &[u8]) -> Option<&[u8]> {
    first(first(certificate, SEQUENCE)?, SEQUENCE)
}

fn first(der: &[u8], tag: u8) -> Option<&[u8]> {
    tagged(der, tag).next()
}

/// The object identifier of the alternative names of the subject.
pub const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
/// The tag of a URI among them.
pub const URI: u8 = 0x86;

const OCTET_STRING: u8 = 0x04;
const OBJECT_ID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const EXTENSIONS: u8 = 0xa3;
