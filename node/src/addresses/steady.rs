//! A value that is polled, without changes that are soon taken back. Pure.

/// Whether something holds. A change counts once it was seen at some polls in a row. The number of
/// polls doubles with each change, until the value has been the same for a while.
#[derive(Debug)]
pub(super) struct Steady {
    value: bool,
    /// For how many polls in a row another value was seen.
    differing: u32,
    /// For how many polls in a row this value was seen.
    same: u32,
    /// How many polls a change takes.
    patience: u32,
}

impl Steady {
    pub(super) fn new(value: bool) -> Self {
        Self { value, differing: 0, same: 0, patience: MIN_PATIENCE }
    }

    /// The value that counts.
    pub(super) fn value(&self) -> bool {
        self.value
    }

    /// Takes the value of this poll. Returns it if it counts from now on.
    pub(super) fn update(&mut self, seen: bool) -> Option<bool> {
        if seen == self.value {
            self.differing = 0;
            self.same += 1;
            if SETTLED <= self.same {
                self.patience = MIN_PATIENCE;
            }
            None
        } else {
            self.same = 0;
            self.differing += 1;
            let is_change = self.patience <= self.differing;
            if is_change {
                self.value = seen;
                self.differing = 0;
                self.patience = (self.patience * 2).min(MAX_PATIENCE);
            }
            is_change.then_some(seen)
        }
    }

    /// Whether nothing is remembered but the value.
    pub(super) fn is_settled(&self) -> bool {
        self.differing == 0 && self.patience == MIN_PATIENCE
    }
}

/// Polls that a change takes: the first one, and one of an address that changes all the time.
pub(super) const MIN_PATIENCE: u32 = 3;
const MAX_PATIENCE: u32 = 48;
/// Polls without a change after which the next one is like the first.
pub(super) const SETTLED: u32 = 60;
