//! The keys whose defaults follow other keys or the members. Such a key applies as given once it is set, even to
//! the value of its default.

use super::{
    rule::{ErasedField, InvalidValue, Rule},
    value::{RawValue, Value},
};

/// A rule, its field, and the value that is shown while the field is `None`.
pub(super) struct AdaptiveField<R: Rule, K> {
    pub(super) rule: R,
    pub(super) of: fn(&mut K) -> &mut Option<R::Value>,
    pub(super) default: fn(&K) -> R::Value,
}

impl<R: Rule, K> ErasedField<K> for AdaptiveField<R, K> {
    fn takes_beside_default(&self) -> String {
        self.rule.takes_beside_default()
    }

    fn read(&self, from: &RawValue, into: &mut K) -> Vec<InvalidValue> {
        let mut invalid = Vec::new();
        if let Some(value) = self.rule.read(from, &mut invalid) {
            *(self.of)(into) = Some(value);
        }
        invalid
    }

    fn show(&self, draft: &mut K) -> Option<Value> {
        let default = (self.default)(draft);
        self.rule.show((self.of)(draft).as_ref().unwrap_or(&default))
    }

    fn is_set(&self, draft: &mut K) -> Option<bool> {
        Some((self.of)(draft).is_some())
    }
}

/// Whether setting this key to the default that is shown has an effect.
pub fn is_adaptive(key: &str) -> bool {
    let mut draft = super::draft::Draft::new(super::Preset::Lan);
    // The defaults of `reach` are shown as they apply.
    !key.starts_with("reach.")
        && super::key::find(key).is_some_and(|key| key.field.is_set(&mut draft).is_some())
}
