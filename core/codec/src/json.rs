//! JSON, for peers in other languages.

use std::io::Write;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Deserializer, error::Category};

use crate::{CodecError, limits::Limits};

pub(crate) fn encode(value: &impl Serialize, into: impl Write) -> Result<(), CodecError> {
    serde_json::to_writer(into, value).map_err(CodecError::new)
}

pub(crate) fn decode<T: DeserializeOwned>(
    bytes: &[u8],
    max_depth: u16,
    limits: &Limits,
) -> Result<T, CodecError> {
    // Programs on Windows may begin their output with a byte order mark.
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    check_depth(bytes, max_depth)?;
    let mut deserializer = Deserializer::from_slice(bytes);
    // Its own limit of 127 levels would override ours.
    deserializer.disable_recursion_limit();
    let value = T::deserialize(limits.apply(&mut deserializer));
    value.and_then(|value| deserializer.end().map(|()| value)).map_err(|error| {
        if error.classify() == Category::Data {
            return CodecError::new(error);
        }
        // A script that fails prints a message in place of its value, and the caller needs to see that.
        let start = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_QUOTED)]);
        CodecError::new(format_args!("it is not JSON ({error}): {start:?}"))
    })
}

/// Counts the levels of arrays and objects, also in the parts that a type buffers or ignores.
fn check_depth(bytes: &[u8], max_depth: u16) -> Result<(), CodecError> {
    let mut depth = 0_u16;
    let mut is_in_string = false;
    let mut bytes = bytes.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => _ = bytes.next(),
            _ if is_in_string => (),
            b'[' | b'{' if depth == max_depth => return Err(CodecError::too_deep(max_depth)),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => (),
        }
    }
    Ok(())
}

/// The bytes of an invalid input that its error quotes.
const MAX_QUOTED: usize = 160;

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::Codec::Json;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Price {
        item: String,
        amount: Option<f64>,
    }

    fn error_of(text: &str) -> String {
        Json.decode::<Price>(text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn it_reads_what_scripts_print() {
        let price = Price { item: "tea".into(), amount: None };
        assert_eq!(Json.encode(&price, Vec::new()).unwrap(), br#"{"item":"tea","amount":null}"#);
        for text in [r#"{"item":"tea"}"#, "\u{feff}{ \"later\": [1], \"item\": \"tea\" }\r\n"] {
            assert_eq!(Json.decode::<Price>(text.as_bytes()).as_ref(), Ok(&price));
        }
    }

    #[test]
    fn an_error_names_the_field_or_quotes_what_is_no_json() {
        assert!(error_of("{}").contains("missing field `item`"));
        assert!(error_of("exit status 3: no disk").ends_with(r#": "exit status 3: no disk""#));
        assert!(error_of(r#"{"item":"tea"} more"#).contains("trailing characters"));
        assert!(error_of("").starts_with("it is not JSON"));
    }

    #[test]
    fn a_float_arrives_exactly_or_is_refused() {
        let encode = |amount| Json.encode(&Price { item: String::new(), amount }, Vec::new());
        for amount in [f64::NAN, f64::INFINITY] {
            let error = encode(Some(amount)).unwrap_err().to_string();
            assert!(error.contains("JSON cannot carry"), "{error}");
        }
        assert!(Json.encode(&f32::NAN, Vec::new()).is_err());
        for amount in (1..1000).map(|divisor| Some(1.0 / f64::from(divisor))) {
            assert_eq!(Json.decode::<Price>(&encode(amount).unwrap()).unwrap().amount, amount);
        }
    }

    #[test]
    fn brackets_in_strings_are_no_levels() {
        let texts = vec![format!("\\\"{}", "[".repeat(200)), "\\".into(), "{".repeat(200)];
        assert_eq!(Json.decode(&Json.encode(&texts, Vec::new()).unwrap()), Ok(texts));
        let ignored = format!(r#"{{"item":"\\","later":{}"#, "[".repeat(100_000));
        assert!(Json.decode::<Price>(ignored.as_bytes()).unwrap_err().is_too_deep());
    }
}
