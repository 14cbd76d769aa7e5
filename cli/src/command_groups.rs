//! Lists the commands in `--help` by task. clap itself has only one heading for them.

use clap::Command;

use crate::columns::wrap;

/// Returns the program with a help of `width` columns that has its commands in groups.
pub(crate) fn with_groups(program: Command, width: usize) -> Command {
    let groups = groups(&program, width);
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{}{{options}}{{after-help}}",
        heading(&program, "Options")
    );
    program.help_template(template)
}

/// Formats the commands that this build has. Those of no group come last.
fn groups(program: &Command, width: usize) -> String {
    let mut rest: Vec<_> = program.get_subcommands().filter(|it| !it.is_hide_set()).collect();
    let column = rest.iter().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut take = |name: &str| {
        let index = rest.iter().position(|command| command.get_name() == name)?;
        Some(rest.remove(index))
    };
    let mut groups: Vec<(&str, Vec<&Command>)> = GROUPS
        .iter()
        .map(|(title, names)| (*title, names.iter().filter_map(|name| take(name)).collect()))
        .collect();
    groups.push((OTHERS, rest));
    let mut text = String::new();
    let literal = program.get_styles().get_literal();
    for (title, commands) in groups.iter().filter(|(_, commands)| !commands.is_empty()) {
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

fn heading(program: &Command, title: &str) -> String {
    let style = program.get_styles().get_header();
    format!("{style}{title}:{style:#}\n")
}

/// The groups, each with its commands in the order in which they are needed.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run a cluster", &["init", "node", "invite", "remove", "demo"]),
    ("Watch a running node", &["members", "status", "events", "dashboard"]),
    ("Change a running node", &["join", "leave", "forget", "tags", "reload"]),
    ("Send to members", &["broadcast", "send", "request", "call"]),
    ("Use topics", &["broker", "pub", "sub", "reply", "topics"]),
    ("Manage keys and configurations", &["secret", "keygen", "id", "ticket", "config"]),
    ("Test a network", &["discover", "transports", "serve", "ping", "bench"]),
    ("Set up a shell", &["completions", "install-docs"]),
];
const OTHERS: &str = "Other commands";

#[cfg(test)]
mod tests {
    use super::*;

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
