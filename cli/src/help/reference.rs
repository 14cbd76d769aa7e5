//! Makes docs/reference/commands.md of the definition of the command line, and checks the page.

use std::{collections::BTreeMap, env, fs, path::Path};

use clap::{Arg, Command};

use super::{
    by_group,
    texts::{EXAMPLE, commands, help, paragraphs, syntax, text_of, usage},
};

#[test]
fn the_commands_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/commands.md");
    let current = page(crate::program());
    if env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(&path, current).unwrap();
    }
    let page = fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
    assert!(page == current, "run `UPDATE_DOCS=1 cargo test -p rumormill-cli --lib commands_page`");
}

#[test]
fn help_texts_are_not_read_as_markup() {
    assert_eq!(escape("a.*, <NAME> or `b.* <c>`"), r"a.\*, \<NAME> or `b.* <c>`");
}

/// The rows of the options that many commands have, by the name of the option.
type SharedOptions = BTreeMap<String, String>;

fn page(mut program: Command) -> String {
    program.build();
    let shared = shared_options(&program);
    let groups = by_group(&program);
    let mut blocks = vec!["# Commands".to_owned(), INTRODUCTION.to_owned()];
    let index = groups.iter().map(|(title, commands)| {
        let links: Vec<_> = commands.iter().map(|command| link(command)).collect();
        format!("| {title} | {} |", links.join(", "))
    });
    blocks.push(table("| task | commands |", index));
    blocks.extend(paragraphs(&program).iter().skip(1).map(|paragraph| block(paragraph)));
    let global = program.get_arguments().filter(|arg| arg.is_global_set());
    blocks.extend(["Every command has `--help` and:".into(), table(OPTIONS, global.map(row))]);
    for (title, commands) in groups {
        blocks.push(format!("## {title}"));
        commands.into_iter().for_each(|command| add_section(command, &shared, &mut blocks));
    }
    blocks.extend(["## Shared options".into(), table(OPTIONS, shared.into_values())]);
    blocks.join("\n\n") + "\n"
}

/// Adds the section of a command, and those of its own commands.
fn add_section(command: &Command, shared: &SharedOptions, blocks: &mut Vec<String>) {
    let level = if name(command).contains(' ') { "####" } else { "###" };
    blocks.push(format!("{level} {}", name(command)));
    let (examples, description): (Vec<_>, Vec<_>) =
        paragraphs(command).into_iter().partition(|paragraph| paragraph.starts_with(EXAMPLE));
    let mut description = description.iter().map(|paragraph| block(paragraph));
    blocks.extend(description.next());
    blocks.push(code("text", &usage(command)));
    blocks.extend(description);

    let (common, mut own): (Vec<_>, Vec<_>) =
        arguments(command).partition(|arg| shared.get(&flag(arg)) == Some(&row(arg)));
    own.sort_by_key(|arg| !arg.is_positional());
    if !own.is_empty() {
        blocks.push(table(OPTIONS, own.into_iter().map(row)));
    }
    if !common.is_empty() {
        let flags: Vec<_> = common.iter().map(|arg| format!("`{}`", flag(arg))).collect();
        blocks.push(format!("[Shared options](#shared-options): {}.", flags.join(", ")));
    }
    if command.has_subcommands() {
        let rows = commands(command)
            .map(|inner| format!("| {} | {} |", link(inner), cell(&text_of(inner.get_about()))));
        blocks.push(table("| command | meaning |", rows));
    }
    blocks.extend(examples.iter().map(|paragraph| block(paragraph)));
    commands(command).for_each(|inner| add_section(inner, shared, blocks));
}

/// Of options with the same name and different texts, only the most frequent one is shared.
fn shared_options(program: &Command) -> SharedOptions {
    let mut counts = BTreeMap::<_, usize>::new();
    let mut pending = vec![program];
    while let Some(command) = pending.pop() {
        pending.extend(commands(command));
        for arg in arguments(command).filter(|arg| !arg.is_positional()) {
            *counts.entry((flag(arg), row(arg))).or_default() += 1;
        }
    }
    let mut shared: Vec<_> =
        counts.into_iter().filter(|(_, count)| *count >= MIN_SHARING).collect();
    shared.sort_by_key(|(_, count)| *count);
    let mut rows = SharedOptions::new();
    for ((flag, row), _) in shared {
        rows.insert(flag, row);
    }
    rows
}

/// Returns the arguments of a command without those that are hidden, or that every command has.
fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_general = |arg: &Arg| arg.is_global_set() || arg.get_id() == "help";
    command.get_arguments().filter(move |arg| !arg.is_hide_set() && !is_general(arg))
}

/// Returns the name of a command as it is written after that of the program, as in `ticket show`.
fn name(command: &Command) -> &str {
    command.get_bin_name().unwrap().trim_start_matches("rumormill ")
}

fn link(command: &Command) -> String {
    format!("[`{}`](#{})", name(command), name(command).replace(' ', "-"))
}

fn flag(arg: &Arg) -> String {
    arg.get_long().map_or_else(|| syntax(arg), |long| format!("--{long}"))
}

fn row(arg: &Arg) -> String {
    format!("| {} | {} |", cell(&format!("`{}`", syntax(arg))), cell(&help(arg)))
}

fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    rows.fold(format!("{head}\n|---|---|"), |table, row| table + "\n" + &row)
}

fn cell(text: &str) -> String {
    escape(text).replace('|', "\\|").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns a paragraph of the help as Markdown.
fn block(paragraph: &str) -> String {
    paragraph.strip_prefix(EXAMPLE).map_or_else(|| escape(paragraph), |lines| code("sh", lines))
}

fn code(language: &str, lines: &str) -> String {
    let lines: Vec<_> = lines.lines().map(str::trim_start).collect();
    format!("```{language}\n{}\n```", lines.join("\n"))
}

/// Escapes what Markdown would read as markup, except between backticks.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        is_code ^= character == '`';
        if !is_code && "\\*<~$".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

const INTRODUCTION: &str = "\
This page lists the commands of the program `rumormill`. It is generated from their help, which \
`rumormill install-docs` also installs as man pages. [configuration.md](configuration.md) has the keys of a \
configuration.";
const OPTIONS: &str = "| argument | meaning |";
/// An option that so many commands have is described once.
const MIN_SHARING: usize = 3;
