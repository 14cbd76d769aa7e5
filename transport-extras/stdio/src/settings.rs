//! Settings of conns to programs.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use rumormill_transport_api::{Caps, Error, Framing, Options, Result, excerpt, option_table::Time};

/// Settings of a [`Stdio`](crate::Stdio) transport, or of one listener or dial.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The arguments of the program, without its name.
    pub args: Vec<String>,
    /// The directory in which the program starts. `None`: that of this process.
    pub dir: Option<PathBuf>,
    /// Variables that are set for the program, besides those that it inherits.
    pub env: Vec<(String, String)>,
    /// The maximum length of a message, and how many bytes are read or gathered at a time.
    pub framing: Framing,
    /// How long the program may go on after its conn has ended, up to 1 h. Then it is killed.
    pub grace: Duration,
}

rumormill_transport_api::option_table! {
    Settings { framing: Framing::default(), .. }

    pub(crate) const OPTIONS = [
        args = "", words, "arguments of the program; quote those with spaces: a 'b c'";
        ..[Framing::BUFFER];
        dir = "", directory, "absolute path of the directory in which the program starts";
        env = "", variables, "variables for the program: A=1 'B=two words'";
        grace = "2s", Time(GRACE), "how long the program may outlive its conn, up to 1h";
        ..[Framing::MAX_MESSAGE];
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for an unknown key, or a value that is malformed or out of range.
    pub fn with(&self, options: &Options) -> Result<Self> {
        options.check(Self::OPTIONS)?;
        Ok(Self { framing: self.framing.with(options)?, ..self.clone().with_rows(options)? })
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.framing.max_message)
    }
}

/// A stream to another process of this machine. What that does with the messages is up to it.
pub(crate) const CAPS: Caps = Caps { local_only: true, ..Caps::STREAM };

fn words(options: &Options, key: &str) -> Result<Option<Vec<String>>> {
    let Some(text) = options.get(key) else { return Ok(None) };
    let words = split_words(text);
    words
        .map(Some)
        .map_err(|problem| Error::option(key, format!("is '{}', which {problem}", excerpt(text))))
}

fn variables(options: &Options, key: &str) -> Result<Option<Vec<(String, String)>>> {
    let Some(words) = words(options, key)? else { return Ok(None) };
    let variable = |word: String| match word.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.into(), value.into())),
        _ => Err(Error::option(
            key,
            format!("has '{}', which is no variable; write NAME=value", excerpt(&word)),
        )),
    };
    words.into_iter().map(variable).collect::<Result<_>>().map(Some)
}

fn directory(options: &Options, key: &str) -> Result<Option<Option<PathBuf>>> {
    match options.get(key) {
        None => Ok(None),
        Some("") => Ok(Some(None)),
        Some(path) if Path::new(path).is_absolute() => Ok(Some(Some(path.into()))),
        Some(path) => {
            let problem = format!("is '{}', a relative path; write an absolute one", excerpt(path));
            Err(Error::option(key, problem))
        }
    }
}

/// Splits `text` at white space, as a shell does, but expands nothing: single quotes keep everything
/// as it is, and in double quotes or none a backslash keeps the next character.
///
/// Arguments are one option, quoted as in a shell, since an address has each option once. Nothing
/// is expanded.
///
/// # Errors
/// What is wrong, and what to write instead.
fn split_words(text: &str) -> std::result::Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') => match chars.next() {
                Some(escaped) => word.get_or_insert_default().push(escaped),
                None => return Err("ends with a backslash; write \\\\ for a backslash"),
            },
            (None, _) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err("has a quote that does not end; write \\' or \\\" for a quote itself");
    }
    words.extend(word);
    Ok(words)
}

const GRACE: std::ops::RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let dir = if cfg!(windows) { r"C:\" } else { "/" };
        let settings = with(&[
            ("args", "--flag 'x y'"),
            ("dir", dir),
            ("env", "A=1 'B=x y=z' C="),
            ("grace", "5s"),
            ("max_message", "1MiB"),
        ]);
        let settings = settings.unwrap();
        assert_eq!(settings.args, ["--flag", "x y"]);
        assert_eq!(settings.dir, Some(dir.into()));
        let env = [("A", "1"), ("B", "x y=z"), ("C", "")];
        assert_eq!(settings.env, env.map(|(name, value)| (name.into(), value.into())));
        assert_eq!(settings.grace, Duration::from_secs(5));
        assert_eq!(settings.caps().max_message, 1 << 20);
        assert_eq!(settings.with(&Options::default()).unwrap(), settings);
    }

    #[test]
    fn invalid_options_are_refused_with_a_hint() {
        for (key, value, hint) in [
            ("arg", "x", "did you mean 'args'?"),
            ("args", "'x", "a quote that does not end"),
            ("dir", "here", "write an absolute one"),
            ("env", "A", "'A', which is no variable; write NAME=value"),
            ("env", "=1", "write NAME=value"),
            ("grace", "2h", "from 0s to 1h"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }

    #[test]
    fn quotes_and_backslashes_keep_white_space() {
        for (text, words) in [
            ("", &[][..]),
            ("  ", &[]),
            ("--flag x", &["--flag", "x"]),
            (" a\tb ", &["a", "b"]),
            ("'a b' \"c d\" e\\ f", &["a b", "c d", "e f"]),
            ("'' a''b", &["", "ab"]),
            (r#"'a\b' "a\"b" a\\b"#, &[r"a\b", "a\"b", r"a\b"]),
            ("$HOME * ~ `x` ; #a", &["$HOME", "*", "~", "`x`", ";", "#a"]),
        ] {
            assert_eq!(split_words(text).unwrap(), words, "{text}");
        }
    }

    #[test]
    fn unfinished_words_are_refused() {
        for (text, hint) in
            [("'a", "does not end"), ("a \"b", "does not end"), ("a\\", "backslash")]
        {
            assert!(split_words(text).unwrap_err().contains(hint), "{text}");
        }
    }
}
