//! The rule for durations that are numbers of milliseconds.

use std::time::Duration;

use super::{IntegerRange, InvalidValue, Rule};
use crate::config::{problem::Fault, raw_value::RawValue, value::Value};

/// A duration as a whole number of milliseconds, for keys that end in `_ms`.
pub(in crate::config) struct MillisRange {
    pub(in crate::config) min: u64,
    pub(in crate::config) max: u64,
}

impl MillisRange {
    fn integer(&self) -> IntegerRange<u64> {
        IntegerRange { min: self.min, max: self.max }
    }
}

impl Rule for MillisRange {
    type Value = Duration;

    fn takes(&self) -> String {
        format!("a whole number of milliseconds from {} to {}", self.min, self.max)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Duration> {
        let mut found = Vec::new();
        let millis = self.integer().read(from, &mut found);
        invalid.extend(found.into_iter().map(|found| match found.fault {
            Fault::OutOfRange { .. } => InvalidValue::out_of_range(from, self),
            _ => InvalidValue::quoted(from, self),
        }));
        millis.map(Duration::from_millis)
    }

    fn show(&self, value: &Duration) -> Option<Value> {
        Some(Value::number(value.as_millis()))
    }
}
