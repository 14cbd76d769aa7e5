//! What the program says about its own command line: `--help`, man pages and completions.

mod completions;
mod install_docs;
// The page shows the whole program, with the defaults of Unix.
#[cfg(test)]
#[cfg(all(unix, feature = "broker", feature = "demo", feature = "identity"))]
mod reference;
mod texts;

use std::process::ExitCode;

use crate::{
    Result,
    output::columns::{Style, wrap},
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Print the completion script of a shell
    Completions(completions::Args),
    /// Install the man pages and the completions of the shells
    InstallDocs(install_docs::Args),
}

impl Command {
    pub(crate) fn run(self, program: &clap::Command) -> Result<ExitCode> {
        match self {
            Self::Completions(args) => completions::run(&args, program),
            Self::InstallDocs(args) => install_docs::run(&args, program),
        }
    }
}

/// Returns the program with the help that it prints: in groups, and fitted to the terminal.
pub(crate) fn for_terminal(program: clap::Command) -> clap::Command {
    let width = help_width();
    with_groups(program, width).term_width(width)
}

/// Joins the lines of each paragraph below the options, so that they are wrapped at the width of the
/// terminal alone. Examples keep their lines.
pub(crate) fn join_help_lines(command: clap::Command) -> clap::Command {
    let join = |paragraph: &str| {
        if paragraph.starts_with(texts::EXAMPLE) {
            paragraph.to_owned()
        } else {
            paragraph.replace('\n', " ")
        }
    };
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let help = help.split("\n\n").map(join).collect::<Vec<_>>().join("\n\n");
    let command = if help.is_empty() { command } else { command.after_help(help) };
    command.mut_subcommands(join_help_lines)
}

/// Returns the columns of help texts. clap by itself ignores a terminal that does not know its height, as
/// some containers have.
fn help_width() -> usize {
    let columns = match Style::of_stdout() {
        Style::Terminal(columns) => Some(columns),
        Style::Pipe => std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok()),
    };
    columns.filter(|columns| *columns > 0).unwrap_or(MAX_HELP_COLUMNS).min(MAX_HELP_COLUMNS)
}

/// Returns the program with a help of `width` columns that lists its commands by task. clap itself
/// has only one heading for them.
fn with_groups(program: clap::Command, width: usize) -> clap::Command {
    let groups = groups(&program, width);
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{}{{options}}{{after-help}}",
        heading(&program, "Options")
    );
    program.help_template(template)
}

/// Returns the commands that this build has, under the titles of their groups. Those of no group come last.
fn by_group(program: &clap::Command) -> Vec<(&'static str, Vec<&clap::Command>)> {
    let mut rest: Vec<_> = texts::commands(program).collect();
    let mut take = |name: &str| {
        let index = rest.iter().position(|command| command.get_name() == name)?;
        Some(rest.remove(index))
    };
    let mut groups: Vec<(&str, Vec<&clap::Command>)> = GROUPS
        .iter()
        .map(|(title, names)| (*title, names.iter().filter_map(|name| take(name)).collect()))
        .collect();
    groups.push((OTHERS, rest));
    groups.retain(|(_, commands)| !commands.is_empty());
    groups
}

/// Formats the commands that this build has.
fn groups(program: &clap::Command, width: usize) -> String {
    let names = texts::commands(program).map(|command| command.get_name().len());
    let column = names.max().unwrap_or_default();
    let mut text = String::new();
    let literal = program.get_styles().get_literal();
    for (title, commands) in by_group(program) {
        text += &heading(program, title);
        for command in commands {
            let name = command.get_name();
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let lines = wrap(&format!("  {name:column$}  "), &about, width).join("\n");
            text += &lines.replacen(name, &format!("{literal}{name}{literal:#}"), 1);
            text.push('\n');
        }
        text.push('\n');
    }
    text
}

fn heading(program: &clap::Command, title: &str) -> String {
    let style = program.get_styles().get_header();
    format!("{style}{title}:{style:#}\n")
}

/// The groups, each with its commands in the order in which they are needed.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run a cluster", &["init", "node", "invite", "cancel", "remove", "reset", "demo"]),
    (
        "Watch a running node",
        &["members", "status", "state", "owners", "admission", "events", "dashboard"],
    ),
    ("Change a running node", &["join", "leave", "forget", "tags", "drain", "ready", "reload"]),
    ("Send to members", &["broadcast", "send", "request", "call", "query"]),
    ("Run scripts", &["watch", "handle", "check"]),
    ("Use a broker", &["broker", "pub", "sub", "reply", "topics", "parked", "purge"]),
    ("Manage keys and configurations", &["secret", "keygen", "id", "ticket", "config"]),
    ("Test a network", &["discover", "transports", "serve", "ping", "bench"]),
    ("Set up a shell", &["completions", "install-docs"]),
];
const OTHERS: &str = "Other commands";
/// Columns of help texts, also where there is no terminal.
pub(crate) const MAX_HELP_COLUMNS: usize = 100;

#[cfg(test)]
mod tests {
    use clap::Command;

    use super::with_groups;

    #[test]
    fn commands_are_listed_by_task_and_those_of_no_group_last() {
        let commands = ["alpha", "ping", "node", "serve"];
        let commands =
            commands.map(|name| Command::new(name).about("Do one thing, and do it well"));
        let program = Command::new("p").subcommands(commands);
        let program = program.subcommand(Command::new("hidden").hide(true));
        let help = with_groups(program, 30).render_help().to_string();
        let expected = "\
Run a cluster:
  node   Do one thing, and do
         it well

Test a network:
  serve  Do one thing, and do
         it well
  ping   Do one thing, and do
         it well

Other commands:
  alpha  Do one thing, and do
         it well

Options:
";
        assert!(help.contains(expected), "{help}");
    }
}
