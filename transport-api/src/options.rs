//! Options of transports as text, from a configuration table or an address.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fmt::{self, Display},
    ops::RangeInclusive,
    str::FromStr,
    time::Duration,
};

use rumormill_primitives::{
    nearest,
    passwords::hide_password,
    quantity::{
        duration_problem, format_duration, format_size, parse_duration, parse_size, size_problem,
    },
};

use crate::{Error, Result, excerpt};

/// Options as text, by key. Each key occurs once.
///
/// A transport converts them to a struct when it is built, and options in an address override that
/// struct for one dial or listener. Call [`check`](Self::check) first, so that a misspelt key is an
/// error.
///
/// `keepalive` and `keep_alive` are two spellings of one key: each finds and replaces the other. Only
/// [`iter`](Self::iter) and errors show which one was written.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Options(BTreeMap<String, String>);

/// The description of one option, as shown to users.
///
/// Later versions may add fields, so build it with [`new`](Self::new), or from another value.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OptionSpec {
    /// The key: lower-case letters, digits, `_` and `-`.
    pub name: &'static str,
    /// The default value, as a user would write it.
    pub default: &'static str,
    /// The meaning, unit and range, in one sentence.
    pub doc: &'static str,
}

impl OptionSpec {
    /// The option for the probes of an idle connection, which is a [duration](Options::duration).
    ///
    /// A transport may change its `default`, but no other field. A node sets it to 20 s, so that firewalls keep
    /// its flows, unless it is configured or the default probes sooner.
    pub const KEEPALIVE: Self =
        Self::new("keepalive", "30s", "silence after which the kernel probes the peer; 0s: never");

    /// Creates the description of the option `name`.
    pub const fn new(name: &'static str, default: &'static str, doc: &'static str) -> Self {
        Self { name, default, doc }
    }

    /// Returns the default if this is [`KEEPALIVE`](Self::KEEPALIVE).
    pub fn default_keepalive(&self) -> Option<Duration> {
        let is_declared = *self == Self { default: self.default, ..Self::KEEPALIVE };
        parse_duration(self.default).filter(|_| is_declared)
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: BTreeMap<_, _> = self.iter().map(|(key, it)| (key, hide_password(it))).collect();
        f.debug_tuple("Options").field(&shown).finish()
    }
}

impl Options {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Sets `key` and returns its previous value.
    pub fn insert(&mut self, key: impl Into<String>, value: impl Into<String>) -> Option<String> {
        self.set(key.into(), value.into())
    }

    /// Not generic, so that the code of the map is compiled only here.
    fn set(&mut self, key: String, value: String) -> Option<String> {
        let replaced = other_spelling(&key).and_then(|other| self.0.remove(other));
        self.0.insert(key, value).or(replaced)
    }

    /// Returns the value of `key`, if it is set.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(self.spelling(key)).map(String::as_str)
    }

    /// Returns `key` as it was written, or unchanged if it is not set.
    pub fn spelling<'a>(&self, key: &'a str) -> &'a str {
        other_spelling(key).filter(|other| self.0.contains_key(*other)).unwrap_or(key)
    }

    /// Returns an iterator over all options, ordered by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Whether no option is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses keys that are not in `specs`.
    ///
    /// # Errors
    /// [`Error::Option`] that names the first unknown key, the most similar known key and all known
    /// keys.
    pub fn check(&self, specs: &[OptionSpec]) -> Result<()> {
        let known = |key: &str| specs.iter().any(|spec| self.spelling(spec.name) == key);
        match self.iter().find(|(key, _)| !known(key)) {
            // It may be the end of a password, as in `ws://bob:12?ab=cd@host`.
            Some((_, value)) if value.contains('@') && !value.contains("://") => {
                Err(unknown_key("(hidden)", specs))
            }
            Some((key, _)) => Err(unknown_key(key, specs)),
            None => Ok(()),
        }
    }

    /// Parses the value of `key` as `true` or `false`, in any case.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is neither.
    pub fn flag(&self, key: &str) -> Result<Option<bool>> {
        let parse = |text: &str| text.trim().to_ascii_lowercase().parse().ok();
        self.parse_value(key, "true or false", parse, |_| None)
    }

    /// Parses the value of `key` as a whole number within `range`.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is no such number.
    pub fn number<N>(&self, key: &str, range: RangeInclusive<N>) -> Result<Option<N>>
    where
        N: FromStr + PartialOrd + Display,
    {
        let parse = |text: &str| decimal(text.trim()).parse().ok();
        let value = self.parse_value(key, "a whole number such as 128", parse, |_| None)?;
        self.check_range(key, value, range)
    }

    /// Parses the value of `key` as a number of bytes within `range`: `512`, `32KiB`, `8 MiB`,
    /// `10MB`. Ambiguous units, such as `M` and `Mb`, are refused.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is no such size.
    pub fn size(&self, key: &str, range: RangeInclusive<usize>) -> Result<Option<usize>> {
        let wanted = "a size such as 512, 32KiB or 8MiB";
        let parse = |text: &str| parse_size(&decimal(text));
        let value = self.parse_value(key, wanted, parse, size_problem)?;
        self.check_range(key, value, range)
    }

    /// Formats a number of bytes as [`size`](Self::size) parses it.
    #[must_use]
    pub fn format_size(bytes: usize) -> String {
        format_size(bytes)
    }

    /// Parses the value of `key` as the size of a kernel buffer. The value 0 leaves the size to the
    /// kernel and returns `Some(None)`.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is no size up to 2 GiB − 1.
    pub fn kernel_buffer(&self, key: &str) -> Result<Option<Option<u32>>> {
        let bytes = self.size(key, 0..=i32::MAX as usize)?;
        Ok(bytes.map(|bytes| u32::try_from(bytes).ok().filter(|bytes| *bytes != 0)))
    }

    /// Parses the value of `key` as a duration: `250ms`, `5 s`, `1m30s`, `1d`. The numbers are whole,
    /// the longest unit comes first, and units may be written as words.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is no duration.
    pub fn duration(&self, key: &str) -> Result<Option<Duration>> {
        self.parse_value(
            key,
            "a duration such as 250ms, 5s or 2m",
            parse_duration,
            duration_problem,
        )
    }

    /// Parses the value of `key` as a duration within `range`.
    ///
    /// # Errors
    /// [`Error::Option`] if the value is set and is no such duration.
    pub fn duration_within(
        &self,
        key: &str,
        range: RangeInclusive<Duration>,
    ) -> Result<Option<Duration>> {
        let value = self.duration(key)?;
        let min = format_duration(*range.start());
        let max = format_duration(*range.end());
        match value {
            Some(value) if !range.contains(&value) => {
                Err(self.out_of_range(key, &format!("write a duration from {min} to {max}")))
            }
            value => Ok(value),
        }
    }

    /// Returns the error for a value of `key` that is out of range. `instead` says what to write.
    pub fn out_of_range(&self, key: &str, instead: &str) -> Error {
        let text = excerpt(self.get(key).unwrap_or_default());
        Error::option(self.spelling(key), format!("is '{text}', which is out of range; {instead}"))
    }

    fn check_range<N>(
        &self,
        key: &str,
        value: Option<N>,
        range: RangeInclusive<N>,
    ) -> Result<Option<N>>
    where
        N: PartialOrd + Display,
    {
        match value {
            Some(value) if !range.contains(&value) => {
                let text = self.get(key).unwrap_or_default();
                let min = range.start();
                let max = range.end();
                let problem = format!("is '{text}', which is not within {min} and {max}");
                Err(Error::option(self.spelling(key), problem))
            }
            value => Ok(value),
        }
    }

    /// Parses the value of `key`. `problem` says why a text that looks right is wrong, if it can.
    fn parse_value<T>(
        &self,
        key: &str,
        wanted: &str,
        parse: impl FnOnce(&str) -> Option<T>,
        problem: impl FnOnce(&str) -> Option<&'static str>,
    ) -> Result<Option<T>> {
        let Some(text) = self.get(key) else { return Ok(None) };
        if let Some(value) = parse(text) {
            return Ok(Some(value));
        }
        let shown = excerpt(text);
        Err(Error::option(
            self.spelling(key),
            match problem(text) {
                Some(problem) => format!("is '{shown}', which {problem}"),
                None => format!("is '{shown}', not {wanted}"),
            },
        ))
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Options {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        // `collect` would compile a sort for each type of iterator.
        let mut options = Self::default();
        for (key, value) in pairs {
            options.insert(key, value);
        }
        options
    }
}

/// Returns an octal number as TOML has it, such as `0o20`, in decimal digits, and any other text
/// unchanged. Configurations pass such numbers on as they were written, since some options, such as
/// the permissions of a file, are octal.
fn decimal(text: &str) -> Cow<'_, str> {
    let octal = text.strip_prefix("0o").filter(|digits| !digits.starts_with('+'));
    match octal.map(|digits| u64::from_str_radix(digits, 8)) {
        Some(Ok(number)) => number.to_string().into(),
        _ => text.into(),
    }
}

/// Returns the other spelling of an option that configurations have in two ways.
fn other_spelling(key: &str) -> Option<&'static str> {
    match key {
        "keepalive" => Some("keep_alive"),
        "keep_alive" => Some("keepalive"),
        _ => None,
    }
}

fn unknown_key(key: &str, specs: &[OptionSpec]) -> Error {
    let names: Vec<&str> = specs.iter().map(|spec| spec.name).collect();
    let problem = match (nearest(key, &names), names.is_empty()) {
        (_, true) => "is not known; this transport has no options".into(),
        (Some(near), _) => {
            format!("is not known; did you mean '{near}'? All: {}", names.join(", "))
        }
        (None, _) => format!("is not known; there are {}", names.join(", ")),
    };
    Error::option(key, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(value: &str) -> Options {
        [("k", value)].into_iter().collect()
    }

    #[test]
    fn quantities_have_units() {
        let size = |text: &str| one(text).size("k", 0..=usize::MAX);
        assert_eq!(size("8MiB").unwrap(), Some(8 << 20));
        assert_eq!(size("12").unwrap(), Some(12));
        assert_eq!(size("10 MB").unwrap(), Some(10_000_000));
        assert_eq!(one("250ms").duration("k").unwrap(), Some(Duration::from_millis(250)));
        assert_eq!(one("2h").duration("k").unwrap(), Some(Duration::from_secs(7200)));
        assert_eq!(one("").size("other", 0..=1).unwrap(), None);
        assert_eq!(one("1m 30 s").duration("k").unwrap(), Some(Duration::from_secs(90)));
        assert_eq!(one("1d").duration("k").unwrap(), Some(Duration::from_secs(86_400)));
        for bad in ["", "5", "s", "-1s", "1.5s", "18446744073709551615h"] {
            assert!(one(bad).duration("k").is_err(), "{bad}");
        }
        for bad in ["", "KiB", "8M", "-8", "99999999999999999999", "18446744073709551615GiB"] {
            assert!(size(bad).is_err(), "{bad}");
        }
        let refused = one("9KiB").size("k", 1..=8192).unwrap_err().to_string();
        assert_eq!(refused, "option 'k' is '9KiB', which is not within 1 and 8192");
        assert!(one("300").number::<u8>("k", 0..=9).is_err());
        assert_eq!(one("TRUE").flag("k").unwrap(), Some(true));
    }

    #[test]
    fn an_error_names_the_value_and_what_to_write() {
        let second = Duration::from_secs(1);
        for (error, expected) in [
            (one("5").duration("k").unwrap_err(), "is '5', which has no unit; write s for seconds"),
            (one("soon").duration("k").unwrap_err(), "is 'soon', not a duration such as 250ms"),
            (one("8M").size("k", 0..=9).unwrap_err(), "is '8M', which has a unit of two meanings"),
            (
                one("2m").duration_within("k", second..=second * 90).unwrap_err(),
                "is '2m', which is out of range; write a duration from 1s to 1m30s",
            ),
            (one("yes").flag("k").unwrap_err(), "is 'yes', not true or false"),
        ] {
            let error = error.to_string();
            assert!(error.starts_with(&format!("option 'k' {expected}")), "{error}");
        }
    }

    #[test]
    fn sizes_are_parsed_as_they_are_formatted() {
        for bytes in [0, 1, 1023, 1024, 65_507, 8 << 20, 3 << 30] {
            let parsed = one(&Options::format_size(bytes)).size("k", 0..=usize::MAX);
            assert_eq!(parsed.unwrap(), Some(bytes));
        }
        let texts = [0, 65_507, 10 << 20].map(Options::format_size);
        assert_eq!(texts, ["0B", "65507B", "10MiB"]);
    }

    #[test]
    fn both_spellings_of_keepalive_are_one_key() {
        for (declared, written) in [("keepalive", "keep_alive"), ("keep_alive", "keepalive")] {
            let mut options: Options = [(declared, "1s")].into_iter().collect();
            assert_eq!(options.insert(written, "5").as_deref(), Some("1s"));
            assert_eq!(options.iter().collect::<Vec<_>>(), [(written, "5")]);
            assert_eq!(options.get(declared), Some("5"));
            options.check(&[OptionSpec::new(declared, "", "")]).unwrap();
            options.check(&[]).unwrap_err();
            for error in [
                options.duration(declared).unwrap_err(),
                options.number(declared, 0..=1).unwrap_err(),
                options.out_of_range(declared, "write less"),
            ] {
                assert!(error.to_string().starts_with(&format!("option '{written}' is '5'")));
            }
        }
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest() {
        let specs =
            [OptionSpec::new("nodelay", "true", ""), OptionSpec::new("backlog", "1024", "")];
        let options: Options = [("no_delay", "true")].into_iter().collect();
        let text = options.check(&specs).unwrap_err().to_string();
        assert_eq!(
            text,
            "option 'no_delay' is not known; did you mean 'nodelay'? All: nodelay, backlog"
        );
    }
}
