//! Reads the files of certificates.

use std::{path::Path, sync::OnceLock};

use rumormill_transport_api::Credentials;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use zeroize::Zeroizing;

use super::PkiFiles;
use crate::{Result, SecretKey, key_file, private_file::Content};

impl PkiFiles {
    /// Reads the files once, for the node with `key`. A program that outlives its certificate uses
    /// [`LiveCredentials::from_files`](crate::tls::LiveCredentials::from_files) instead.
    ///
    /// A transport that is built with them checks whether key and certificate belong together.
    ///
    /// # Errors
    /// As for [`SecretKey::load`]; the error contains the path of the file.
    pub fn load(&self, key: &SecretKey) -> Result<Credentials> {
        Ok(Credentials {
            node: key.node(),
            chain: read_certificates(&self.cert)?,
            key: read_certificate_key(&self.key)?,
            authorities: read_certificates(&self.ca)?,
        })
    }
}

/// Reads a file of certificates in PEM: at least one.
///
/// # Errors
/// As for [`SecretKey::load`]; the error contains the path of the file.
pub fn read_certificates(path: &Path) -> Result<Vec<Vec<u8>>> {
    let text = key_file::read_public(path)?;
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes())
        .map(|certificate| certificate.map(|der| der.to_vec()));
    match certificates.collect::<std::result::Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(key_file::not_found(path, &text, "holds no certificates in PEM")),
    }
}

/// Reads the authorities that the option `ca` of a transport names: those in a file, or with
/// [`SYSTEM_AUTHORITIES`] those that the operating system trusts.
///
/// # Errors
/// As for [`read_certificates`], and if the system has no authorities.
pub fn read_authorities(path: &Path) -> Result<Vec<Vec<u8>>> {
    static OF_SYSTEM: OnceLock<Vec<Vec<u8>>> = OnceLock::new();
    if path != Path::new(SYSTEM_AUTHORITIES) {
        return read_certificates(path);
    }
    let found = OF_SYSTEM.get_or_init(|| {
        rustls_native_certs::load_native_certs().certs.iter().map(|der| der.to_vec()).collect()
    });
    if found.is_empty() {
        let problem =
            "has no authorities; install the package ca-certificates, or set SSL_CERT_FILE";
        return Err(key_file::malformed(path, problem));
    }
    Ok(found.clone())
}

/// Reads the secret key of a certificate from a file in PEM, which only its owner may access. If the
/// owner is root, the group may read it, too.
///
/// # Errors
/// As for [`SecretKey::load`]; the error contains the path of the file.
pub fn read_certificate_key(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    let text = key_file::read_secret(path, Content::CertificateKey)?;
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Ok(key) => Ok(Zeroizing::new(key.secret_der().to_vec())),
        Err(_) => Err(key_file::not_found(path, &text, "holds no secret key in PEM")),
    }
}

/// The name that stands for the authorities of the operating system. The variables `SSL_CERT_FILE` and
/// `SSL_CERT_DIR` replace them. They are read once.
pub const SYSTEM_AUTHORITIES: &str = "system";
