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
    Met { label: &'static str, verdict: Verdict },
    /// No requirement.
    Nothing,
}

/// Whether a requirement is met.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is met.
    Ok,
    /// It is missed, by no more than is known and explained.
    Known,
    /// It is missed.
    Missed,
}

impl Row {
    pub(crate) fn head() -> String {
        format!("{:<6}{:<7}{:<44}{:>14}  {:<12}", "part", "over", "what", "measured", "required")
    }

    pub(crate) fn is_met(&self) -> bool {
        !matches!(self.required, Required::Met { verdict: Verdict::Missed, .. })
    }
}

impl Required {
    pub(crate) fn at_most(limit: f64, value: f64, label: &'static str) -> Self {
        Self::met(label, value <= limit)
    }

    /// Requires a time, except in a quick run, which only tests that everything works, also on a
    /// busy machine.
    pub(crate) fn time(limit: f64, value: f64, label: &'static str, options: &Options) -> Self {
        if options.is_quick { Self::Nothing } else { Self::at_most(limit, value, label) }
    }

    pub(crate) fn met(label: &'static str, is_met: bool) -> Self {
        Self::Met { label, verdict: if is_met { Verdict::Ok } else { Verdict::Missed } }
    }

    /// Marks a missed requirement as known if `value` is at most `known`.
    pub(crate) fn or_known(self, value: f64, known: f64) -> Self {
        match self {
            Self::Met { label, verdict: Verdict::Missed } if value <= known => {
                Self::Met { label, verdict: Verdict::Known }
            }
            other => other,
        }
    }
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Known => "MISSED, as known",
            Self::Missed => "MISSED",
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (part, transports) = (self.part.name(), self.transports.name());
        write!(f, "{part:<6}{transports:<7}{:<44}{:>14}", self.label, self.value)?;
        match self.required {
            Required::Met { label, verdict } => write!(f, "  {label:<12}{}", verdict.name()),
            Required::Nothing => Ok(()),
        }
    }
}
