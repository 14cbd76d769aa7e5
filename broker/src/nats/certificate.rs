//! The names in a client's certificate, by which the file of accounts finds its user.

use rumormill_identity::x509::{SUBJECT_ALT_NAME, URI, extension, subject, tagged, values};

/// A name in a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum CertificateName {
    /// An email address or a DNS name in lower case, or a URI.
    Alternative(Box<str>),
    /// The attributes of the subject, sorted: tools disagree about their order.
    Subject(Vec<(&'static str, String)>),
}

impl CertificateName {
    /// Parses a name as an operator writes it. A subject has the form of RFC 4514: `CN=billing,O=Acme\, Inc`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let first = text.split_once('=').map(|(attribute, _)| attribute.trim());
        if !first.is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
            return (!text.contains(char::is_whitespace)).then(|| Self::alternative(text));
        }
        let attribute = |text: &String| {
            let (name, value) = text.split_once('=')?;
            let known = ATTRIBUTES.iter().find(|(it, _)| it.eq_ignore_ascii_case(name.trim()))?;
            Some((known.0, value.trim().to_owned()))
        };
        split_attributes(text).iter().map(attribute).collect::<Option<_>>().map(Self::subject)
    }

    /// Returns the names of a certificate in the order in which nats-server tries them: email addresses,
    /// DNS names, URIs, and the subject. TLS has verified the certificate.
    pub(super) fn all_in(certificate: &[u8]) -> Vec<Self> {
        let alternatives = extension(certificate, SUBJECT_ALT_NAME).unwrap_or_default();
        let texts = [EMAIL, DNS_NAME, URI].into_iter().flat_map(|tag| tagged(alternatives, tag));
        let alternatives = texts.filter_map(|it| str::from_utf8(it).ok()).map(Self::alternative);
        alternatives.chain(attributes(certificate).map(Self::subject)).collect()
    }

    fn alternative(text: &str) -> Self {
        let is_uri = text.contains(':');
        Self::Alternative(if is_uri { text.into() } else { text.to_ascii_lowercase().into() })
    }

    fn subject(mut attributes: Vec<(&'static str, String)>) -> Self {
        attributes.sort_unstable();
        Self::Subject(attributes)
    }
}

/// Splits a subject at the commas and plus signs that no backslash escapes.
fn split_attributes(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut current = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            ',' | '+' => all.push(std::mem::take(&mut current)),
            '\\' => current.extend(characters.next()),
            _ => current.push(character),
        }
    }
    all.push(current);
    all
}

/// Returns `None` if an attribute is unknown: without it, the subject could equal that of another client.
fn attributes(certificate: &[u8]) -> Option<Vec<(&'static str, String)>> {
    let attribute = |pair| {
        let mut parts = values(pair);
        let (_, id) = parts.next()?;
        let (tag, value) = parts.next()?;
        let (name, _) = ATTRIBUTES.iter().find(|(_, known)| *known == id)?;
        let text = str::from_utf8(value).ok().filter(|_| TEXT_TAGS.contains(&tag))?;
        Some((*name, text.to_owned()))
    };
    subject(certificate)?.map(attribute).collect()
}

const EMAIL: u8 = 0x81;
const DNS_NAME: u8 = 0x82;
/// UTF8String, PrintableString and IA5String.
const TEXT_TAGS: [u8; 3] = [0x0c, 0x13, 0x16];
/// The attributes of subjects, with their object ids.
const ATTRIBUTES: [(&str, &[u8]); 12] = [
    ("C", &[0x55, 4, 6]),
    ("CN", &[0x55, 4, 3]),
    ("DC", &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25]),
    ("emailAddress", &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1]),
    ("L", &[0x55, 4, 7]),
    ("O", &[0x55, 4, 10]),
    ("OU", &[0x55, 4, 11]),
    ("postalCode", &[0x55, 4, 17]),
    ("serialNumber", &[0x55, 4, 5]),
    ("ST", &[0x55, 4, 8]),
    ("street", &[0x55, 4, 9]),
    ("UID", &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1]),
];

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    fn names(other_attribute: DnType) -> Vec<CertificateName> {
        let mut params = CertificateParams::new(["Billing.example".into()]).unwrap();
        params.subject_alt_names.extend([
            SanType::URI("spiffe://acme/Billing?a=b".try_into().unwrap()),
            SanType::Rfc822Name("billing@acme.example".try_into().unwrap()),
        ]);
        params.distinguished_name.push(DnType::CommonName, "billing");
        params.distinguished_name.push(other_attribute, "Acme, Inc");
        CertificateName::all_in(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der())
    }

    #[test]
    fn the_names_of_a_certificate_equal_those_that_an_operator_writes() {
        let written = [
            "billing@acme.example",
            "billing.EXAMPLE",
            "spiffe://acme/Billing?a=b",
            r"o = Acme\, Inc, CN=billing",
        ];
        let written = written.map(|text| CertificateName::parse(text).unwrap());
        assert_eq!(names(DnType::OrganizationName), written);
        assert_eq!(names(DnType::CustomDnType(vec![2, 5, 4, 12])), written[..3]);
    }

    #[test]
    fn a_malformed_name_is_refused() {
        for text in ["title=x", "CN=a,b", "two words"] {
            assert_eq!(CertificateName::parse(text), None, "{text}");
        }
    }
}
