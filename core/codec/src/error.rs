//! Why a value was not encoded or decoded.

use std::fmt;

use serde::de;

use crate::{
    Codec,
    flavors::{InputError, OutputError, is_unsupported},
};

/// Why a value was not encoded or decoded. Its text names the cause and the way out.
#[derive(Clone, PartialEq, Eq)]
pub struct CodecError {
    text: Box<str>,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Name,
    OmittedField,
    OtherCodec,
    TooDeep,
    Unspecified,
}

impl CodecError {
    /// Whether the value nests more deeply than the [limits](crate::Codec#limits) allow.
    pub fn is_too_deep(&self) -> bool {
        self.kind == Kind::TooDeep
    }

    /// Whether one side has the default codec, and the other one names a codec.
    #[doc(hidden)]
    pub fn is_of_other_codec(&self) -> bool {
        self.kind == Kind::OtherCodec
    }

    /// Whether the value leaves out a field, which postcard cannot mark.
    #[doc(hidden)]
    pub fn is_of_omitted_field(&self) -> bool {
        self.kind == Kind::OmittedField
    }

    /// Whether a field is missing, or a field or a variant is unknown. No other form of a value mends that.
    pub(crate) fn is_of_name(&self) -> bool {
        self.kind == Kind::Name
    }

    /// Takes serde's own text for such an error.
    #[cold]
    fn of_name(error: de::value::Error) -> Self {
        Self { kind: Kind::Name, ..Self::new(error) }
    }

    /// Shortens the text and replaces control characters, since serde quotes the input in its errors.
    #[cold]
    pub(crate) fn new(text: impl fmt::Display) -> Self {
        let printable = |char: char| if char.is_control() { ' ' } else { char };
        let text = text.to_string().chars().take(MAX_TEXT).map(printable).collect();
        Self { text, kind: Kind::Unspecified }
    }

    #[cold]
    pub(crate) fn too_deep(max_depth: u16) -> Self {
        Self::of_depth(format_args!("it nests more than {max_depth} levels deep"))
    }

    #[cold]
    pub(crate) fn too_much_stack(max_bytes: usize) -> Self {
        Self::of_depth(format_args!("its levels take more than {} KiB of stack", max_bytes >> 10))
    }

    fn of_depth(cause: fmt::Arguments<'_>) -> Self {
        let text =
            format!("{cause}; make it flatter, or raise MAX_CODEC_DEPTH (of a topic: max_depth)");
        Self { text: text.into(), kind: Kind::TooDeep }
    }

    /// Returns the error for a form that only a self-describing codec carries.
    #[cold]
    fn not_for_postcard(form: impl fmt::Display) -> Self {
        Self::new(format_args!(
            "postcard cannot carry {form}; choose the default codec or Codec::MessagePack"
        ))
    }

    #[cold]
    pub(crate) fn lacks_mark() -> Self {
        let text = "it is not of the default codec: its sender names another one; name that codec on both \
                    sides, or use a new name";
        Self { text: text.into(), kind: Kind::OtherCodec }
    }

    #[cold]
    pub(crate) fn has_mark(named: Codec) -> Self {
        let text = format!(
            "it is of the default codec; name Codec::{named:?} at its sender, too, or use a new name"
        );
        Self { text: text.into(), kind: Kind::OtherCodec }
    }

    #[cold]
    pub(crate) fn omitted_field(field: &str) -> Self {
        let form = format!("#[serde(skip_serializing_if)], which leaves out '{field}'");
        Self { kind: Kind::OmittedField, ..Self::not_for_postcard(form) }
    }

    #[cold]
    pub(crate) fn unknown_extension(tag: i8) -> Self {
        Self::new(format_args!(
            "its extension type {tag} is no valid MessagePack for this version of the default codec; upgrade \
             the receiver"
        ))
    }

    #[cold]
    pub(crate) fn other_type() -> Self {
        Self::new("it is of another type or codec; with postcard, a changed type needs a new name")
    }

    #[cold]
    pub(crate) fn of_postcard_encoder(error: OutputError) -> Self {
        match error {
            OutputError::SeqLengthUnknown => {
                Self::not_for_postcard("#[serde(flatten)], or a collection of unknown length")
            }
            OutputError::Custom(error) => Self::new(error.message().unwrap_or_default()),
            error => Self::new(format_args!("postcard has failed: {error}")),
        }
    }

    #[cold]
    pub(crate) fn of_postcard_decoder(error: &InputError) -> Self {
        match error {
            error if is_unsupported(error) => Self::not_for_postcard(
                "a type that inspects its input, such as serde_json::Value or an enum with \
                 #[serde(tag)] or #[serde(untagged)]",
            ),
            InputError::Custom(_) => Self::new(
                "its type refuses it, or lacks its variant; with postcard, a changed type needs a new name",
            ),
            _ => Self::other_type(),
        }
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Rust prints this form when `main` returns the error.
impl fmt::Debug for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for CodecError {}

impl serde::ser::Error for CodecError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }
}

impl de::Error for CodecError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }

    fn missing_field(field: &'static str) -> Self {
        Self::of_name(de::Error::missing_field(field))
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        Self::of_name(de::Error::unknown_field(field, expected))
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        Self::of_name(de::Error::unknown_variant(variant, expected))
    }
}

/// The characters of a text. The rest is cut off.
const MAX_TEXT: usize = 256;
