//! The texts of a command's help, from which its man page and its section of the reference are made.

use clap::{Arg, Command};

/// Returns the forms in which a command is written, a line for each.
pub(super) fn usage(command: &Command) -> String {
    command.clone().render_usage().to_string().trim_start_matches("Usage: ").to_owned()
}

/// Returns how an argument is written, as in `-c, --config <FILE>`.
pub(super) fn syntax(arg: &Arg) -> String {
    let short = arg.get_short().filter(|_| arg.get_long().is_some());
    short.map(|short| format!("-{short}, ")).unwrap_or_default() + &arg.to_string()
}

/// Returns the help of an argument, with its default and the values that it takes.
pub(super) fn help(arg: &Arg) -> String {
    let mut help = text_of(arg.get_long_help().or_else(|| arg.get_help()));
    let takes_values = arg.get_action().takes_values();
    let defaults = arg.get_default_values().iter().map(|value| value.to_string_lossy());
    let defaults: Vec<_> = defaults.filter(|_| !arg.is_hide_default_value_set()).collect();
    if takes_values && !defaults.is_empty() {
        help += &format!(" [default: {}]", defaults.join(", "));
    }
    let values = arg.get_possible_values();
    let values = values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name());
    let values: Vec<_> = values.filter(|_| !arg.is_hide_possible_values_set()).collect();
    if takes_values && !values.is_empty() {
        help += &format!(" [possible values: {}]", values.join(", "));
    }
    help
}

/// Returns the paragraphs above and below the options in the help of a command.
pub(super) fn paragraphs(command: &Command) -> Vec<String> {
    let about = text_of(command.get_long_about().or_else(|| command.get_about()));
    let text = format!("{about}\n\n{}", text_of(command.get_after_help()));
    let paragraphs = text.split("\n\n").map(|paragraph| paragraph.trim_end().to_owned());
    let mut paragraphs: Vec<_> = paragraphs.filter(|paragraph| !paragraph.is_empty()).collect();
    if let Some(first) = paragraphs.first_mut().filter(|first| !first.ends_with('.')) {
        first.push('.');
    }
    paragraphs
}

/// Returns the commands of a command without those that are hidden, and without `help`, which
/// repeats them.
pub(super) fn commands(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

pub(super) fn text_of(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}

/// How the paragraph with the examples begins.
pub(super) const EXAMPLE: &str = "Example: ";
