//! Lets a type read the forms of JSON if it refuses those that only the default codec has.
//!
//! The field of a merge patch writes `Some(None)` like any other, but reads it from a plain nil. A type may also write
//! bytes and read a list. A visitor cannot be asked what it takes, and is gone once it has failed. So the receiver
//! decodes such a value again, with fewer of its own forms. That depends on nothing but the bytes and the type.

use std::any::type_name;

/// The forms that the passes over one value have given up, and those that the current pass has used.
#[derive(Default)]
pub(super) struct Fallback {
    binary: Binary,
    /// The types that get a plain nil in place of a nil inside `Some`. Others in the same value keep theirs.
    plain_nil_types: Vec<&'static str>,
    /// The last type to which this pass has given a nil inside `Some`.
    last_some_type: Option<&'static str>,
}

/// What becomes of bytes and of integers beyond 64 bits if a type does not ask for them, as when serde buffers them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Binary {
    #[default]
    Unused,
    Used,
    GivenUp,
}

impl Fallback {
    /// Returns whether this pass presents bytes and wide integers as they are, and notes that it has met one.
    pub(super) fn use_binary(&mut self) -> bool {
        if self.binary == Binary::Unused {
            self.binary = Binary::Used;
        }
        self.binary == Binary::Used
    }

    /// Returns whether this pass gives the `Some` around a nil to a visitor that makes a `T`, and notes it if so.
    pub(super) fn use_some<T>(&mut self) -> bool {
        let gets_some = !self.plain_nil_types.contains(&type_name::<T>());
        if gets_some {
            self.last_some_type = Some(type_name::<T>());
        }
        gets_some
    }

    /// Gives up a form that the failed pass has used, and returns whether there was one. Each type is given up once,
    /// so the program's types bound the number of passes.
    #[cold]
    pub(super) fn widen(&mut self) -> bool {
        let last_some_type = self.last_some_type.take();
        // This comes first because it loses nothing.
        if self.binary == Binary::Used {
            self.binary = Binary::GivenUp;
            return true;
        }
        self.binary = Binary::Unused;
        self.plain_nil_types.extend(last_some_type);
        last_some_type.is_some()
    }
}
