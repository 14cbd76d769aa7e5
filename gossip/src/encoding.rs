//! What all encodings of this crate share: the form of addresses, and the error of decoders.

pub(crate) mod address;
pub(crate) mod malformed;
