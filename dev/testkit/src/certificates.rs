//! Certificates for names, and authorities that issue them.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::{Duration, UNIX_EPOCH},
};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

/// A certificate with its secret key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Certificate {
    /// The certificate as DER.
    pub der: Vec<u8>,
    /// The certificate as PEM.
    pub pem: String,
    /// The key as DER of PKCS #8.
    pub key_der: Vec<u8>,
    /// The key as PEM.
    pub key_pem: String,
}

impl Certificate {
    /// Returns a certificate that is its own authority, with a key of P-256.
    pub fn self_signed(name: &str) -> Self {
        let key = KeyType::P256.generate();
        Self::of(&params(&[name]).self_signed(&key).expect("a certificate"), &key)
    }

    /// Returns a certificate as `openssl req -x509` makes it: self-signed, and marked as that of an authority. It
    /// expires when `year` begins.
    pub fn of_openssl(names: &[&str], year: i32) -> Self {
        let mut params = params(names);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyType::P256.generate();
        Self::of(&params.self_signed(&key).expect("a certificate"), &key)
    }

    /// Writes `cert.pem`, and `key.pem`, which only its owner can read.
    pub fn write(&self, folder: &Path) {
        fs::write(folder.join("cert.pem"), &self.pem).expect("a file");
        let key = folder.join("key.pem");
        fs::write(&key, &self.key_pem).expect("a file");
        #[cfg(unix)]
        fs::set_permissions(key, std::os::unix::fs::PermissionsExt::from_mode(0o600))
            .expect("permissions");
    }

    fn of(certificate: &rcgen::Certificate, key: &KeyPair) -> Self {
        Self {
            der: certificate.der().to_vec(),
            pem: certificate.pem(),
            key_der: key.serialize_der(),
            key_pem: key.serialize_pem(),
        }
    }
}

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

impl Authority {
    /// A year in which no test runs.
    pub const FAR_FUTURE: i32 = 4096;

    /// Returns an authority with a new key and a new name.
    pub fn generate() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let mut params = CertificateParams::default();
        // Verifiers tell authorities apart by their names before they check signatures, and OpenSSL takes
        // a certificate whose issuer has the name of its subject for its own issuer.
        let name = format!("authority {}", COUNT.fetch_add(1, Relaxed));
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyType::P256.generate();
        let certificate = Certificate::of(&params.self_signed(&key).expect("a certificate"), &key);
        Self { issuer: Issuer::new(params, key), certificate }
    }

    /// Returns the certificate by which peers trust this authority.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate for DNS names and IP addresses. It expires when `year` begins.
    pub fn issue(&self, names: &[&str], year: i32, key_type: KeyType) -> Certificate {
        let mut params = params(names);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = key_type.generate();
        Certificate::of(&params.signed_by(&key, &self.issuer).expect("a certificate"), &key)
    }

    /// Issues a certificate for a name, with the parameters as `edit` leaves them.
    pub fn issue_with(&self, name: &str, edit: impl FnOnce(&mut CertificateParams)) -> Certificate {
        let mut params = params(&[name]);
        edit(&mut params);
        let key = KeyType::P256.generate();
        Certificate::of(&params.signed_by(&key, &self.issuer).expect("a certificate"), &key)
    }

    /// Issues a certificate for a name, which is valid from now on for `lifetime`.
    pub fn issue_lasting(&self, name: &str, lifetime: Duration) -> Certificate {
        self.issue_from(name, UNIX_EPOCH.elapsed().expect("a clock after 1970").as_secs(), lifetime)
    }

    /// Issues a certificate for a name, which is valid for `lifetime` from `start`, in seconds since 1970.
    pub fn issue_from(&self, name: &str, start: u64, lifetime: Duration) -> Certificate {
        self.issue_with(name, |params| {
            params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(start);
            params.not_after = params.not_before + lifetime;
        })
    }

    /// Writes the files that a program needs to have this name: `ca.pem`, `cert.pem` and `key.pem`.
    pub fn write(&self, folder: &Path, name: &str) {
        fs::write(folder.join("ca.pem"), &self.certificate.pem).expect("a file");
        self.issue(&[name], Self::FAR_FUTURE, KeyType::P256).write(folder);
    }
}

/// The type of the key of a certificate.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum KeyType {
    /// The type that nodes use.
    Ed25519,
    /// ECDSA on the curve P-256, with SHA-256.
    P256,
    /// ECDSA on the curve P-384, with SHA-384.
    P384,
}

impl KeyType {
    fn generate(self) -> KeyPair {
        let algorithm = match self {
            Self::Ed25519 => &rcgen::PKCS_ED25519,
            Self::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            Self::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
        };
        KeyPair::generate_for(algorithm).expect("a key")
    }
}

fn params(names: &[&str]) -> CertificateParams {
    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    CertificateParams::new(names).expect("valid names")
}
