//! Man pages, made of what `--help` shows.
//!
//! `clap_mangen` is not used, because it joins the lines of examples and has no sections for exit
//! codes, variables and files.

use clap::{Arg, Command};

use super::roff::Roff;
use crate::help::texts::{EXAMPLE, commands, help, paragraphs, syntax, text_of, usage};

/// The man page of a command.
#[derive(Debug)]
pub(super) struct ManPage {
    /// The name of the page, as in `rumormill-node`.
    pub(super) name: String,
    pub(super) text: String,
}

/// Returns the page of a program and those of all commands that are not hidden.
///
/// `date` is the day of the pages, as in 2026-12-31.
pub(super) fn man_pages(mut program: Command, date: &str) -> Vec<ManPage> {
    program.build();
    let mut pages = Vec::new();
    add_pages(&program, &Context { program: &program, parent: None, date }, &mut pages);
    pages
}

/// What a page has from other commands.
#[derive(Clone, Copy)]
struct Context<'a> {
    program: &'a Command,
    parent: Option<&'a Command>,
    date: &'a str,
}

fn add_pages(command: &Command, context: &Context<'_>, pages: &mut Vec<ManPage>) {
    pages.push(ManPage { name: page_name(command).to_owned(), text: page(command, context) });
    let context = Context { parent: Some(command), ..*context };
    commands(command).for_each(|command| add_pages(command, &context, pages));
}

fn page(command: &Command, context: &Context<'_>) -> String {
    let name = page_name(command);
    let about = text_of(command.get_about());
    let program = context.program.get_name();
    let version = format!("{program} {}", context.program.get_version().unwrap_or_default());
    let mut page = Roff::new(SIGNATURE, name, context.date, &version);
    page.begin("SH", "NAME");
    page.text(&format!("{name} - {about}"));
    page.begin("SH", "SYNOPSIS");
    page.syntax(&usage(command));
    let sections = Sections::of(command, context.program);
    page.begin("SH", "DESCRIPTION");
    page.paragraphs(&sections.description);
    page.commands(command);
    page.arguments(command);
    for (heading, paragraphs) in &sections.others {
        page.begin("SH", heading);
        page.paragraphs(paragraphs);
    }
    if !sections.examples.is_empty() {
        page.begin("SH", "EXAMPLES");
        page.example(sections.examples.iter().map(String::as_str));
    }
    if let Some(parent) = context.parent {
        page.begin("SH", "SEE ALSO");
        page.text(&format!("`{}`(1)", page_name(parent)));
    }
    page.into_string()
}

/// The paragraphs of a command's help, by the section of the page in which they stand.
#[derive(Default)]
struct Sections {
    description: Vec<String>,
    others: Vec<(&'static str, Vec<String>)>,
    examples: Vec<String>,
}

impl Sections {
    /// Sorts the help of a command. What it does not say about exit codes, variables and files, the
    /// help of the program says.
    fn of(command: &Command, program: &Command) -> Self {
        let mut sections = Self::default();
        let own = paragraphs(command);
        let general = paragraphs(program);
        let options = command.get_arguments().map(|arg| text_of(arg.get_help()));
        let has_variables = options.collect::<String>().contains("RUMORMILL_");
        for (label, heading) in SECTIONS {
            let find = |paragraphs: &[String]| -> Vec<String> {
                paragraphs.iter().filter_map(|it| Some(it.strip_prefix(label)?.into())).collect()
            };
            let is_general = label == EXIT_CODES || has_variables;
            let found = Some(find(&own)).filter(|own| !own.is_empty());
            let found = found.or_else(|| is_general.then(|| find(&general)));
            let found = found.filter(|found| !found.is_empty());
            sections.others.extend(found.map(|found| (heading, found)));
        }
        for paragraph in own {
            if let Some(lines) = paragraph.strip_prefix(EXAMPLE) {
                // The lines below the first one are indented by the width of the label.
                sections.examples.extend(lines.lines().map(|line| line.trim_start().to_owned()));
            } else if !SECTIONS.iter().any(|(label, _)| paragraph.starts_with(label)) {
                sections.description.push(paragraph)
            }
        }
        sections
    }
}

impl Roff {
    fn paragraphs(&mut self, paragraphs: &[String]) {
        for (n, paragraph) in paragraphs.iter().enumerate() {
            if n > 0 {
                self.begin("PP", "");
            }
            self.text(paragraph);
        }
    }

    /// Appends the commands of a command, with the names of their pages.
    fn commands(&mut self, command: &Command) {
        for (n, command) in commands(command).enumerate() {
            if n == 0 {
                self.begin("SH", "COMMANDS");
            }
            self.begin("TP", "");
            self.text(&format!("`{}`(1)", page_name(command)));
            self.text(&text_of(command.get_about()));
        }
    }

    /// Appends the arguments and options of a command, under the headings that its help has.
    fn arguments(&mut self, command: &Command) {
        let args: Vec<_> = command.get_arguments().filter(|arg| !arg.is_hide_set()).collect();
        let mut headings = vec![];
        for arg in &args {
            let heading = heading(arg);
            if !headings.contains(&heading) {
                headings.push(heading);
            }
        }
        // Options with a heading of their own come last, as in the help.
        headings.sort_by_key(|heading| (*heading != ARGUMENTS, *heading != OPTIONS));
        for of in headings {
            let is_section = [ARGUMENTS, OPTIONS].contains(&of);
            self.begin(if is_section { "SH" } else { "SS" }, of);
            for arg in args.iter().filter(|arg| heading(arg) == of) {
                self.begin("TP", "");
                self.syntax(&syntax(arg));
                self.text(&help(arg));
            }
        }
    }
}

fn heading(arg: &Arg) -> &str {
    match arg.get_help_heading() {
        Some(heading) => heading,
        None if arg.is_positional() => ARGUMENTS,
        None => OPTIONS,
    }
}

fn page_name(command: &Command) -> &str {
    command.get_display_name().unwrap_or_else(|| command.get_name())
}

/// The first line of each page, by which the program recognises its own.
pub(super) const SIGNATURE: &str = ".\\\" Generated by `rumormill install-docs`.\n";
const ARGUMENTS: &str = "ARGUMENTS";
const OPTIONS: &str = "OPTIONS";
const EXIT_CODES: &str = "Exit codes: ";
/// How paragraphs begin that have a section of their own, and the headings of these.
const SECTIONS: [(&str, &str); 3] =
    [(EXIT_CODES, "EXIT STATUS"), ("Environment: ", "ENVIRONMENT"), ("Files: ", "FILES")];
