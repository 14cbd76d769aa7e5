//! Rules for numbers, sizes and durations.

use std::{
    fmt::{Debug, Display},
    str::FromStr,
    time::Duration,
};

use rumormill_primitives::quantity::{
    duration_problem, format_duration, parse_duration, parse_size, size_problem,
};
use rumormill_transport_api::Options;

use super::{InvalidValue, Rule};
#[cfg(feature = "broker")]
use crate::problem::Fault;
use crate::value::{RawValue, Value};

/// A duration within bounds.
pub(crate) struct DurationRange {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

/// A number of bytes within bounds.
pub(crate) struct SizeRange {
    pub(crate) min: usize,
    pub(crate) max: usize,
}

/// A whole number within bounds.
pub(crate) struct IntegerRange<N> {
    pub(crate) min: N,
    pub(crate) max: N,
}

/// A number within bounds, perhaps with a fraction.
pub(crate) struct FloatRange {
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl DurationRange {
    fn parse(&self, from: &RawValue) -> Result<Duration, InvalidValue> {
        let value = from.unwrapped().and_then(parse_duration);
        let value = value.ok_or_else(|| match from.unwrapped().and_then(duration_problem) {
            Some(problem) => InvalidValue::refused(from, problem),
            None => InvalidValue::malformed(from, self),
        })?;
        within(value, &self.min, &self.max).ok_or_else(|| InvalidValue::out_of_range(from, self))
    }
}

impl Rule for DurationRange {
    type Value = Duration;

    fn takes(&self) -> String {
        self.takes_beside_default() + ", as in \"1m30s\""
    }

    fn takes_beside_default(&self) -> String {
        let min = format_duration(self.min);
        let max = format_duration(self.max);
        format!("a duration from {min} to {max}")
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Duration> {
        InvalidValue::ok_or_push(self.parse(from), invalid)
    }

    fn show(&self, value: &Duration) -> Option<Value> {
        Some(Value::text(format_duration(*value)))
    }
}

impl SizeRange {
    /// Returns a range up to `max`, or up to all that a system with 32 bits can address.
    #[cfg(feature = "broker")]
    pub(crate) const fn saturating(min: usize, max: u64) -> Self {
        Self { min, max: if max > usize::MAX as u64 { usize::MAX } else { max as usize } }
    }

    fn parse(&self, from: &RawValue) -> Result<usize, InvalidValue> {
        let text = from.unwrapped().or_else(|| from.number());
        if let Some(problem) = text.and_then(size_problem) {
            return Err(InvalidValue::refused(from, problem));
        }
        let value = text.and_then(parse_size).ok_or_else(|| InvalidValue::malformed(from, self))?;
        within(value, &self.min, &self.max).ok_or_else(|| InvalidValue::out_of_range(from, self))
    }
}

impl Rule for SizeRange {
    type Value = usize;

    fn takes(&self) -> String {
        self.takes_beside_default() + ", as in \"8MiB\""
    }

    fn takes_beside_default(&self) -> String {
        let min = Options::format_size(self.min);
        let max = Options::format_size(self.max);
        format!("a size from {min} to {max}")
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<usize> {
        InvalidValue::ok_or_push(self.parse(from), invalid)
    }

    fn show(&self, value: &usize) -> Option<Value> {
        Some(Value::text(Options::format_size(*value)))
    }
}

impl<N> IntegerRange<N>
where
    N: Copy + Debug + Display + FromStr + PartialOrd + Sync,
{
    fn parse(&self, from: &RawValue) -> Result<N, InvalidValue> {
        let is_whole = |text: &&str| {
            let digits = text.strip_prefix('-').unwrap_or(text);
            !digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit())
        };
        let text =
            from.number().filter(is_whole).ok_or_else(|| InvalidValue::quoted(from, self))?;
        // A number that does not fit into the type is out of range, too.
        let value = text.parse().ok().and_then(|value| within(value, &self.min, &self.max));
        value.ok_or_else(|| InvalidValue::out_of_range(from, self))
    }
}

impl<N> Rule for IntegerRange<N>
where
    N: Copy + Debug + Display + FromStr + PartialOrd + Sync,
{
    type Value = N;

    fn takes(&self) -> String {
        format!("a whole number from {} to {}", self.min, self.max)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<N> {
        InvalidValue::ok_or_push(self.parse(from), invalid)
    }

    fn show(&self, value: &N) -> Option<Value> {
        Some(Value::number(value))
    }
}

impl FloatRange {
    fn parse(&self, from: &RawValue) -> Result<f64, InvalidValue> {
        let value = from.number().and_then(|text| text.parse().ok());
        let value = value.ok_or_else(|| InvalidValue::quoted(from, self))?;
        // NaN is in no range, since all comparisons with it are false.
        within(value, &self.min, &self.max).ok_or_else(|| InvalidValue::out_of_range(from, self))
    }
}

impl Rule for FloatRange {
    type Value = f64;

    fn takes(&self) -> String {
        format!("a number from {:?} to {:?}", self.min, self.max)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<f64> {
        InvalidValue::ok_or_push(self.parse(from), invalid)
    }

    fn show(&self, value: &f64) -> Option<Value> {
        Some(Value::number(value))
    }
}

/// A duration as a whole number of milliseconds, for keys that end in `_ms`.
#[cfg(feature = "broker")]
pub(crate) struct MillisRange {
    pub(crate) min: u64,
    pub(crate) max: u64,
}

#[cfg(feature = "broker")]
impl MillisRange {
    fn integer(&self) -> IntegerRange<u64> {
        IntegerRange { min: self.min, max: self.max }
    }
}

#[cfg(feature = "broker")]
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

fn within<N: PartialOrd>(value: N, min: &N, max: &N) -> Option<N> {
    (*min <= value && value <= *max).then_some(value)
}
