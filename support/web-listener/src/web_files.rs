//! The files of a certificate for browsers.

use std::path::PathBuf;

use rumormill_transport_api::{Error, Options, Result};

/// The files of a certificate that browsers accept, in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebFiles {
    /// The certificate, followed by those between it and the authority.
    pub cert: PathBuf,
    /// The secret key; only its owner may access the file, and its group if the owner is root.
    pub key: PathBuf,
}

impl WebFiles {
    /// Returns the files that the options `cert` and `key` name. Without these options they are
    /// `current`, and with an empty one there are none.
    ///
    /// # Errors
    /// [`Error::Option`] if only one of the two is named.
    pub fn overridden(current: Option<&Self>, options: &Options) -> Result<Option<Self>> {
        let path = |key| options.get(key).map(|path| Some(path).filter(|it| !it.is_empty()));
        match (path("cert"), path("key")) {
            (None, None) => Ok(current.cloned()),
            (Some(None), None | Some(None)) | (None, Some(None)) => Ok(None),
            (Some(Some(cert)), Some(Some(key))) => {
                Ok(Some(Self { cert: cert.into(), key: key.into() }))
            }
            (Some(Some(_)), _) => Err(Error::option("key", "is missing; cert needs it")),
            (_, Some(Some(_))) => Err(Error::option("cert", "is missing; key needs it")),
        }
    }
}
