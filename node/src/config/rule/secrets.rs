//! The rule for the secrets of a cluster, which are read and never shown.

use super::{InvalidValue, Rule};
use crate::{
    config::{raw_value::RawValue, value::Value},
    tickets::Secret,
};

/// One secret, or a list of them.
pub(in crate::config) struct Secrets;

impl Rule for Secrets {
    type Value = Vec<Secret>;

    fn takes(&self) -> String {
        format!("a list of up to {MAX_SECRETS} secrets, as in [\"rmsecret1…\"]")
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Vec<Secret>> {
        let items = from.list().unwrap_or_else(|| vec![from.clone()]);
        let parse = |item: &RawValue| {
            let parsed = item.text().unwrap_or_default().parse();
            parsed.map_err(|error| InvalidValue::refused(from, format!("is invalid: {error}")))
        };
        let secrets = if items.len() > MAX_SECRETS {
            Err(InvalidValue::out_of_range(from, self))
        } else {
            items.iter().map(parse).collect()
        };
        InvalidValue::ok_or_push(secrets, invalid)
    }

    fn show(&self, secrets: &Vec<Secret>) -> Option<Value> {
        let hidden = |secret: &Secret| Value::text(format!("hidden {}", secret.fingerprint()));
        (!secrets.is_empty()).then(|| Value::List(secrets.iter().map(hidden).collect()))
    }
}

pub(in crate::config) const MAX_SECRETS: usize = 8;
