//! Rules: which values a key takes, and how they are read and shown.

mod number;
mod text;

use std::collections::BTreeSet;

use super::{
    problem::Fault,
    value::{RawValue, RawValueKind, Value},
};

#[cfg(feature = "broker")]
pub(super) use number::MillisRange;
pub(super) use number::{DurationRange, FloatRange, IntegerRange, SizeRange};
#[cfg(feature = "broker")]
pub(super) use text::broker_socket;
#[cfg(feature = "nats")]
pub(super) use text::hub_address;
pub(super) use text::{
    Letters, MAX_SECRETS, OneOf, Secrets, Text, ValueParser, address, certified_name, directory,
    file, network, node, page_origin, scheme, socket, source,
};

/// A rule for the values that a key takes.
pub(super) trait Rule: Sync {
    type Value;
    /// Describes the values for humans, to follow "write".
    fn takes(&self) -> String;
    /// Describes the values for a place that also shows the default, which is the better example.
    fn takes_beside_default(&self) -> String {
        self.takes()
    }
    /// Returns the value, or the valid items of a list. Adds all others to `invalid`.
    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Self::Value>;
    /// Sets the value of a later source.
    fn assign(&self, value: Self::Value, into: &mut Self::Value) {
        *into = value;
    }
    /// Returns `None` if the key has no value.
    fn show(&self, value: &Self::Value) -> Option<Value>;
}

/// A value that a key does not take.
#[derive(Debug)]
pub(super) struct InvalidValue {
    /// The offset at which the value begins: an item of a list may be lines below the list.
    pub(super) offset: usize,
    pub(super) value: Box<str>,
    pub(super) fault: Fault,
}

/// A rule, and the field that it is for.
pub(super) struct Field<R: Rule, K> {
    pub(super) rule: R,
    pub(super) of: fn(&mut K) -> &mut R::Value,
}

/// A [`Field`] of any type, in a `K`.
pub(super) trait ErasedField<K>: Sync {
    fn takes_beside_default(&self) -> String;
    /// Sets the value, and returns what of it is invalid.
    fn read(&self, from: &RawValue, into: &mut K) -> Vec<InvalidValue>;
    fn show(&self, draft: &mut K) -> Option<Value>;
    /// Whether a key whose default depends on others is set; `None` for other keys.
    fn is_set(&self, _: &mut K) -> Option<bool> {
        None
    }
}

impl<R: Rule, K> ErasedField<K> for Field<R, K> {
    fn takes_beside_default(&self) -> String {
        self.rule.takes_beside_default()
    }

    fn read(&self, from: &RawValue, into: &mut K) -> Vec<InvalidValue> {
        let mut invalid = Vec::new();
        if let Some(value) = self.rule.read(from, &mut invalid) {
            self.rule.assign(value, (self.of)(into));
        }
        invalid
    }

    fn show(&self, draft: &mut K) -> Option<Value> {
        self.rule.show((self.of)(draft))
    }
}

impl InvalidValue {
    pub(super) fn new(from: &RawValue, fault: Fault) -> Self {
        Self { offset: from.offset, value: from.excerpt(), fault }
    }

    /// Returns the value, or adds the error to `invalid`.
    fn ok_or_push<T>(read: Result<T, Self>, invalid: &mut Vec<Self>) -> Option<T> {
        read.map_err(|it| invalid.push(it)).ok()
    }

    pub(super) fn malformed(from: &RawValue, rule: &impl Rule) -> Self {
        Self::new(from, Fault::Malformed { takes: rule.takes().into() })
    }

    /// As [`malformed`](Self::malformed), for a rule whose values have no quotes.
    fn quoted(from: &RawValue, rule: &impl Rule) -> Self {
        let hint = if matches!(from.kind, RawValueKind::Text(_)) { ", without quotes" } else { "" };
        Self::new(from, Fault::Malformed { takes: (rule.takes() + hint).into() })
    }

    pub(super) fn out_of_range(from: &RawValue, rule: &impl Rule) -> Self {
        Self::new(from, Fault::OutOfRange { takes: rule.takes().into() })
    }

    pub(super) fn refused(from: &RawValue, problem: impl Into<Box<str>>) -> Self {
        Self::new(from, Fault::Refused { problem: problem.into() })
    }
}

/// `true` or `false`.
pub(super) struct Boolean;

impl Rule for Boolean {
    type Value = bool;

    fn takes(&self) -> String {
        "true or false".into()
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<bool> {
        let value = from.boolean();
        invalid.extend(value.is_none().then(|| InvalidValue::quoted(from, self)));
        value
    }

    fn show(&self, value: &bool) -> Option<Value> {
        Some(Value::Boolean(*value))
    }
}

/// What another rule takes, or a keyword for `None`.
pub(super) struct OrKeyword<R>(pub(super) &'static str, pub(super) R);

impl<R: Rule> Rule for OrKeyword<R> {
    type Value = Option<R::Value>;

    fn takes(&self) -> String {
        format!("{}, or \"{}\"", self.1.takes(), self.0)
    }

    fn takes_beside_default(&self) -> String {
        format!("{}, or \"{}\"", self.1.takes_beside_default(), self.0)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Self::Value> {
        if from.is_keyword(self.0) {
            return Some(None);
        }
        let mut found = Vec::new();
        let value = self.1.read(from, &mut found);
        invalid.extend(found.into_iter().map(|found| match found.fault {
            // Problems with an item of a list stay as they are.
            Fault::Malformed { .. } if found.offset == from.offset => {
                InvalidValue::malformed(from, self)
            }
            Fault::OutOfRange { .. } if found.offset == from.offset => {
                InvalidValue::out_of_range(from, self)
            }
            _ => found,
        }));
        value.map(Some)
    }

    fn show(&self, value: &Self::Value) -> Option<Value> {
        match value {
            Some(value) => self.1.show(value),
            None => Some(Value::text(self.0)),
        }
    }
}

/// What another rule takes, for a key without a default.
pub(super) struct NoDefault<R>(pub(super) R);

impl<R: Rule> Rule for NoDefault<R> {
    type Value = Option<R::Value>;

    fn takes(&self) -> String {
        self.0.takes()
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Self::Value> {
        self.0.read(from, invalid).map(Some)
    }

    fn show(&self, value: &Self::Value) -> Option<Value> {
        value.as_ref().and_then(|value| self.0.show(value))
    }
}

/// What another rule takes, for a key that is shown only if it is true or not empty.
pub(super) struct UnlessEmpty<R>(pub(super) R);

impl<R: Rule<Value: Default + PartialEq>> Rule for UnlessEmpty<R> {
    type Value = R::Value;

    fn takes(&self) -> String {
        self.0.takes()
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Self::Value> {
        self.0.read(from, invalid)
    }

    fn show(&self, value: &Self::Value) -> Option<Value> {
        self.0.show(value).filter(|_| *value != Self::Value::default())
    }
}

/// A list or a set of parsed items.
pub(super) struct ListOf<T, C> {
    pub(super) item: ValueParser<T>,
    pub(super) max: usize,
    pub(super) new: fn() -> C,
}

impl<T, C> Rule for ListOf<T, C>
where
    T: Clone + Ord,
    C: Extend<T>,
    for<'a> &'a C: IntoIterator<Item = &'a T>,
{
    type Value = C;

    fn takes(&self) -> String {
        let ValueParser { many, example, .. } = self.item;
        format!("a list of up to {} {many}, as in [\"{example}\"]", self.max)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<C> {
        let Some(items) = from.list() else {
            invalid.push(InvalidValue::malformed(from, self));
            return None;
        };
        if items.len() > self.max {
            invalid.push(InvalidValue::out_of_range(from, self));
            return None;
        }
        let mut all = (self.new)();
        let mut seen = BTreeSet::new();
        for item in &items {
            let Some(value) = self.item.read(item, invalid) else { continue };
            if seen.insert(value.clone()) {
                all.extend([value])
            } else {
                invalid.push(InvalidValue::refused(item, "is listed twice; keep one of them"))
            }
        }
        Some(all)
    }

    fn show(&self, value: &C) -> Option<Value> {
        let shown = value.into_iter().filter_map(|item| self.item.show(item));
        Some(Value::List(shown.collect()))
    }
}
