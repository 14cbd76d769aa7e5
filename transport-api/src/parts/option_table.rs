//! One table for the options of a transport, and the parsers that its rows name.
//!
//! The text of a default is its only form: `Default` parses it, so the two cannot disagree.

use std::{
    fmt::Display, num::NonZeroUsize, ops::RangeInclusive, path::PathBuf, str::FromStr,
    time::Duration,
};

use crate::{Error, OptionSpec, Options, Result};

/// Derives the default, the options, their parser and the clamp of a struct of settings from one table.
///
/// A row is `field = "default", parser, "description";`, and the option has the name of the field, unless
/// the row begins with `field as "name"`. A row that begins with `..` lists options that other code parses.
/// The defaults of fields without a row come first, behind the name of the struct.
///
/// The struct gets `Default`, the constant, and two private methods. `with_rows` overrides the fields
/// that have a row, and ignores other keys. `clamped` moves them into their ranges.
///
/// ```
/// use rumormill_transport_api::{Framing, Options, option_table::Number};
///
/// struct Settings {
///     backlog: u32,
///     framing: Framing,
///     nodelay: bool,
/// }
///
/// rumormill_transport_api::option_table! {
///     Settings { framing: Framing::default(), .. }
///
///     const OPTIONS = [
///         backlog = "128", Number(1..=65_535), "conns that may wait to be accepted";
///         ..[Framing::BUFFER, Framing::MAX_MESSAGE];
///         nodelay = "true", Options::flag, "whether small writes go out at once";
///     ];
/// }
///
/// let options = [("nodelay", "false")].into_iter().collect();
/// let settings = Settings::default().with_rows(&options)?;
/// assert_eq!((settings.backlog, settings.nodelay), (128, false));
/// assert_eq!(Settings { backlog: 0, ..settings }.clamped().backlog, 1);
/// assert_eq!(Settings::OPTIONS[3].name, "nodelay");
/// # Ok::<(), rumormill_transport_api::Error>(())
/// ```
#[macro_export]
macro_rules! option_table {
    (
        $settings:ident { $($other_field:ident: $other_default:expr,)* .. }

        $(#[$attribute:meta])*
        $visibility:vis const $specs:ident = [
            $(..$first_specs:expr;)*
            $(
                $field:ident $(as $name:literal)? = $default:expr, $parser:expr, $doc:expr;
                $(..$next_specs:expr;)*
            )*
        ];
    ) => {
        impl Default for $settings {
            fn default() -> Self {
                Self {
                    $($other_field: $other_default,)*
                    $($field: $crate::option_table::default($parser, stringify!($field), $default),)*
                }
            }
        }

        impl $settings {
            $(#[$attribute])*
            $visibility const $specs: &[$crate::OptionSpec] = &{
                const LISTS: &[&[$crate::OptionSpec]] = &[
                    $(&$first_specs,)*
                    $(
                        &[$crate::OptionSpec::new([$($name,)? stringify!($field)][0], $default, $doc)],
                        $(&$next_specs,)*
                    )*
                ];
                $crate::option_table::concat::<{ $crate::option_table::count(LISTS) }>(LISTS)
            };

            fn with_rows(mut self, options: &$crate::Options) -> $crate::Result<Self> {
                $(
                    let key = [$($name,)? stringify!($field)][0];
                    if let Some(value) = $crate::option_table::Parser::parse($parser, options, key)? {
                        self.$field = value;
                    }
                )*
                Ok(self)
            }

            fn clamped(mut self) -> Self {
                $(self.$field = $crate::option_table::Parser::clamp($parser, self.$field);)*
                self
            }
        }
    };
}

/// Parses the option of a field of the type `T`.
///
/// Each function with the signature of [`Options::flag`] is a parser, which clamps nothing.
pub trait Parser<T>: Sized {
    /// Returns the value of `key`, if it is set.
    ///
    /// # Errors
    /// [`Error::Option`] if it is malformed or out of range.
    fn parse(self, options: &Options, key: &str) -> Result<Option<T>>;

    /// Returns the nearest value in range.
    fn clamp(self, value: T) -> T {
        value
    }
}

/// A whole number within a range.
// Complete: a row gives only the range.
pub struct Number<N>(pub RangeInclusive<N>);

/// A number of bytes within a range, such as `32KiB`.
// Complete: a row gives only the range.
pub struct Size<N>(pub RangeInclusive<N>);

/// A duration within a range, such as `250ms`.
// Complete: a row gives only the range.
pub struct Time(pub RangeInclusive<Duration>);

/// A duration within a range, or `0s` for `None`.
// Complete: a row gives only the range.
pub struct TimeOrNever(pub RangeInclusive<Duration>);

impl<T, F: Fn(&Options, &str) -> Result<Option<T>>> Parser<T> for F {
    fn parse(self, options: &Options, key: &str) -> Result<Option<T>> {
        self(options, key)
    }
}

impl<N: Copy + Display + FromStr + Ord> Parser<N> for Number<N> {
    fn parse(self, options: &Options, key: &str) -> Result<Option<N>> {
        options.number(key, self.0)
    }

    fn clamp(self, value: N) -> N {
        within(value, self.0)
    }
}

impl<N: Copy + Ord + TryFrom<usize> + TryInto<usize>> Parser<N> for Size<N> {
    fn parse(self, options: &Options, key: &str) -> Result<Option<N>> {
        let bound = |bytes: &N| (*bytes).try_into().unwrap_or(usize::MAX);
        let bytes = options.size(key, bound(self.0.start())..=bound(self.0.end()))?;
        Ok(bytes.and_then(|bytes| N::try_from(bytes).ok()))
    }

    fn clamp(self, value: N) -> N {
        within(value, self.0)
    }
}

impl Parser<Duration> for Time {
    fn parse(self, options: &Options, key: &str) -> Result<Option<Duration>> {
        options.duration_within(key, self.0)
    }

    fn clamp(self, value: Duration) -> Duration {
        within(value, self.0)
    }
}

impl Parser<Option<Duration>> for TimeOrNever {
    fn parse(self, options: &Options, key: &str) -> Result<Option<Option<Duration>>> {
        match options.duration(key)? {
            Some(Duration::ZERO) => Ok(Some(None)),
            _ => Ok(options.duration_within(key, self.0)?.map(Some)),
        }
    }

    fn clamp(self, value: Option<Duration>) -> Option<Duration> {
        value.map(|duration| within(duration, self.0))
    }
}

/// Parses a type whose `FromStr` returns the whole error.
pub fn parsed<T: FromStr<Err = Error>>(options: &Options, key: &str) -> Result<Option<T>> {
    options.get(key).map(str::parse).transpose()
}

/// Parses the path of a file, or the empty text for `None`.
pub fn optional_path(options: &Options, key: &str) -> Result<Option<Option<PathBuf>>> {
    Ok(options.get(key).map(|path| (!path.is_empty()).then(|| path.into())))
}

/// Parses the capacity of a table of [`Handshakes`](crate::Handshakes), 1 to 65,535.
pub fn capacity(options: &Options, key: &str) -> Result<Option<NonZeroUsize>> {
    Ok(options.number(key, 1..=65_535)?.and_then(NonZeroUsize::new))
}

/// Parses the default of a row.
pub fn default<T>(parser: impl Parser<T>, key: &str, text: &str) -> T {
    let value = parser.parse(&[(key, text)].into_iter().collect(), key);
    value.ok().flatten().expect("invariant: the default of an option is valid")
}

/// Returns the number of options in all lists.
pub const fn count(lists: &[&[OptionSpec]]) -> usize {
    match lists {
        [] => 0,
        [first, rest @ ..] => first.len() + count(rest),
    }
}

/// Returns the options of all lists, of which there are `N`.
pub const fn concat<const N: usize>(mut lists: &[&[OptionSpec]]) -> [OptionSpec; N] {
    let mut all = [OptionSpec::new("", "", ""); N];
    let mut free: &mut [OptionSpec] = &mut all;
    while let [first, rest @ ..] = lists {
        let (filled, behind) = free.split_at_mut(first.len());
        filled.copy_from_slice(first);
        free = behind;
        lists = rest;
    }
    all
}

fn within<T: Copy + Ord>(value: T, range: RangeInclusive<T>) -> T {
    value.clamp(*range.start(), *range.end())
}
