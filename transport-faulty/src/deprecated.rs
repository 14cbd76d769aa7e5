//! Names of version 0.1, for tests that were written with them.

use crate::{Faulty, Traffic};

impl<T> Faulty<T> {
    /// [`set_traffic`](Self::set_traffic).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `set_traffic`")]
    pub fn set_road(&self, traffic: Traffic) {
        self.set_traffic(traffic);
    }
}
