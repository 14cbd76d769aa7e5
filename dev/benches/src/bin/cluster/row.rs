//! A row of the results: a figure and its requirement.

use std::fmt;

use crate::options::{Options, Part, Transports};

/// A row of the table.
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) part: Part,
    pub(crate) transports: Transports,
    pub(crate) label: String,
    pub(crate) value: String,
    pub(crate) required: Required,
}

/// The requirement of a figure.
#[derive(Clone)]
pub(crate) enum Required {
    /// A requirement, and whether it is met.
    Met { label: &'static str, is_met: bool },
    /// No requirement.
    Nothing,
}

impl Row {
    pub(crate) fn head() -> String {
        format!("{:<6}{:<7}{:<44}{:>14}  {:<12}", "part", "over", "what", "measured", "required")
    }

    pub(crate) fn is_met(&self) -> bool {
        !matches!(self.required, Required::Met { is_met: false, .. })
    }
}

impl Required {
    /// Requires a time, except in a quick run, which only tests that everything works, also on a
    /// busy machine.
    pub(crate) fn time(limit: f64, value: f64, label: &'static str, options: &Options) -> Self {
        if options.is_quick { Self::Nothing } else { Self::met(label, value <= limit) }
    }

    pub(crate) fn met(label: &'static str, is_met: bool) -> Self {
        Self::Met { label, is_met }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (part, transports) = (self.part.name(), self.transports.name());
        write!(f, "{part:<6}{transports:<7}{:<44}{:>14}", self.label, self.value)?;
        match self.required {
            Required::Met { label, is_met: true } => write!(f, "  {label:<12}ok"),
            Required::Met { label, is_met: false } => write!(f, "  {label:<12}MISSED"),
            Required::Nothing => Ok(()),
        }
    }
}
