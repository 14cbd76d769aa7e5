//! Man pages and completions, as `rumormill install-docs` installs them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use rumormill_testkit::is_full_run;
use tempfile::TempDir;

use crate::program::process::run;

/// A folder whose name has a space and what a shell or a man page could misread.
struct Folder {
    _parent: TempDir,
    prefix: PathBuf,
}

impl Folder {
    fn new() -> Self {
        let parent = tempfile::tempdir().expect("a folder");
        let prefix = parent.path().join("it's a \\fB-folder");
        Self { _parent: parent, prefix }
    }

    /// Runs the command with the folder as prefix. Returns its exit code, the printed paths relative to
    /// the folder, and its messages.
    fn install(&self, args: &[&str]) -> (Option<i32>, Vec<PathBuf>, String) {
        let prefix = self.prefix.to_str().expect("UTF-8");
        let output = run(&[&["install-docs", "--prefix", prefix], args].concat());
        let paths = output.stdout.iter().map(|line| {
            Path::new(line).strip_prefix(&self.prefix).expect("a path in the folder").to_owned()
        });
        (output.code, paths.collect(), output.stderr)
    }

    /// Returns the paths of all files in the folder.
    fn files(&self) -> Vec<PathBuf> {
        fn walk(folder: &Path, files: &mut Vec<PathBuf>) {
            for entry in fs::read_dir(folder).into_iter().flatten() {
                let path = entry.expect("an entry").path();
                if path.is_dir() { walk(&path, files) } else { files.push(path) }
            }
        }
        let mut files = Vec::new();
        walk(&self.prefix, &mut files);
        let relative = |file: &PathBuf| file.strip_prefix(&self.prefix).map(Path::to_owned);
        files.iter().map(relative).collect::<Result<_, _>>().expect("paths in the folder")
    }

    fn page(&self, name: &str) -> String {
        fs::read_to_string(self.prefix.join("share/man/man1").join(name)).expect("a man page")
    }
}

fn sorted(mut paths: Vec<PathBuf>) -> Vec<PathBuf> {
    paths.sort();
    paths
}

#[test]
fn every_command_has_a_page_and_the_internal_one_has_none() {
    let folder = Folder::new();
    let (code, printed, messages) = folder.install(&[]);
    assert_eq!((code, &*messages), (Some(0), ""));
    let files = sorted(folder.files());
    assert_eq!(sorted(printed), files, "what is printed is what was written");
    let has = |name: &str| files.contains(&Path::new("share").join(name));
    let help = run(&["--help"]).stdout;
    let commands = crate::program::usage::commands(help.iter().map(String::as_str));
    assert!(commands.contains(&"install-docs"), "{commands:?}");
    for command in commands {
        assert!(has(&format!("man/man1/rumormill-{command}.1")), "{command}");
    }
    assert_eq!(has("man/man1/rumormill-ticket-issue.1"), cfg!(feature = "node"));
    assert!(has("man/man1/rumormill.1"));
    assert!(has("bash-completion/completions/rumormill"));
    assert!(has("zsh/site-functions/_rumormill"));
    assert!(has("fish/vendor_completions.d/rumormill.fish"));
    for file in &files {
        let text = fs::read_to_string(folder.prefix.join(file)).unwrap();
        assert!(!text.contains("demo-member") && !text.contains("demo\\-member"), "{file:?}");
    }
}

#[test]
fn pages_have_what_the_help_says() {
    let folder = Folder::new();
    folder.install(&[]);
    let (program, ping) = (folder.page("rumormill.1"), folder.page("rumormill-ping.1"));
    for (page, parts) in [
        (&program, &["\\fBrumormill\\-ping\\fR(1)\n", ".SH \"EXIT STATUS\"\n0 for success"][..]),
        (
            &ping,
            &[
                "\\fBrumormill\\fR \\fBping\\fR \\fI[OPTIONS]\\fR \\fIADDR\\fR\n",
                "\\fB\\-s\\fR, \\fB\\-\\-size\\fR \\fISIZE\\fR\n",
                "[default: 64]\n",
                ".SH \"EXIT STATUS\"\n",
                ".SH \"EXAMPLES\"\n.RS 4\n.nf\nrumormill ping udp://127.0.0.1:7946",
                ".SH \"SEE ALSO\"\n\\fBrumormill\\fR(1)\n",
            ],
        ),
    ] {
        for part in parts {
            assert!(page.contains(part), "{part}\n{page}");
        }
    }
}

#[test]
fn files_of_others_are_kept_and_own_ones_replaced() {
    let folder = Folder::new();
    let (code, planned, _) = folder.install(&["--dry-run"]);
    assert_eq!((code, folder.files()), (Some(0), vec![]), "a dry run writes nothing");
    let script = folder.prefix.join("share/zsh/site-functions/_rumormill");
    fs::create_dir_all(script.parent().unwrap()).unwrap();
    fs::write(&script, "#compdef rumormill\n_message mine\n").unwrap();
    let (code, printed, messages) = folder.install(&[]);
    assert_eq!((code, printed.len(), folder.files().len()), (Some(1), 0, 1));
    let expected = "_rumormill was not made by rumormill; move it away, or choose another folder";
    assert!(messages.contains(expected), "{messages}");
    // As an operator would have made it by hand.
    fs::write(&script, run(&["completions", "zsh"]).stdout.join("\n")).unwrap();
    for _ in 0..2 {
        assert_eq!(folder.install(&[]), (Some(0), planned.clone(), String::new()));
    }
    assert_eq!(sorted(folder.files()), sorted(planned));
}

#[test]
fn a_folder_that_cannot_be_written_is_named() {
    let folder = Folder::new();
    fs::write(&folder.prefix, "a file in place of a folder").unwrap();
    let (code, printed, messages) = folder.install(&[]);
    assert_eq!((code, printed.len()), (Some(1), 0));
    assert!(
        messages.contains("rumormill.1 cannot be written; choose another folder"),
        "{messages}"
    );
    assert!(messages.contains("Not a directory"), "{messages}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_read_only_folder_is_named() {
    use std::os::unix::fs::PermissionsExt;
    let folder = Folder::new();
    fs::create_dir(&folder.prefix).unwrap();
    fs::set_permissions(&folder.prefix, fs::Permissions::from_mode(0o555)).unwrap();
    // Root may write everywhere, unless it gives that up.
    let mut command = if rustix::process::geteuid().is_root() {
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set", "-dac_override", "--inh-caps", "-dac_override"]);
        command
    } else {
        Command::new("env")
    };
    command.args([env!("CARGO_BIN_EXE_rumormill"), "install-docs", "--prefix"]);
    let Some(output) = output(command.arg(&folder.prefix)) else { return };
    assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0), "{output:?}");
    let messages = String::from_utf8(output.stderr).unwrap();
    assert!(
        messages.contains("choose another folder by --prefix: Permission denied"),
        "{messages}"
    );
    assert_eq!(folder.files(), [""; 0].map(PathBuf::from));
}

#[cfg(unix)]
#[test]
fn a_user_without_a_home_directory_is_told_to_choose_a_folder() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.args(["install-docs", "--dry-run"]).env_remove("HOME").env_remove("XDG_DATA_HOME");
    let output = output(&mut command).expect("the program runs");
    let (printed, messages) =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap()).into();
    if rustix::process::geteuid().is_root() {
        assert!(printed.starts_with("/usr/local/share/man/man1/rumormill.1\n"), "{printed}");
    } else {
        assert_eq!(output.status.code(), Some(2));
        assert!(messages.contains("choose one by --prefix"), "{messages}");
    }
}

/// Two formatters read the pages, and find nothing to complain about.
#[test]
fn formatters_accept_the_pages() {
    let folder = Folder::new();
    folder.install(&[]);
    let pages: Vec<_> = fs::read_dir(folder.prefix.join("share/man/man1"))
        .unwrap()
        .map(|it| it.unwrap().path())
        .collect();
    let mut mandoc = Command::new("mandoc");
    if let Some(output) = output(mandoc.arg("-Tlint").args(&pages)) {
        assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    }
    let mut man = Command::new("man");
    man.args(["--warnings", "--local-file"])
        .args(pages.iter().filter(|page| is_full_run() || page.ends_with("rumormill.1")))
        .env("MANPAGER", "cat")
        .env("MANROFFOPT", "");
    if let Some(output) = output(&mut man) {
        let messages = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && messages.is_empty(), "{messages}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("rumormill-install-docs"));
    }
}

/// Runs a program. Returns nothing, and says so, if it is not installed.
fn output(command: &mut Command) -> Option<Output> {
    match command.output() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            rumormill_testkit::skip(format!("{:?} is not installed", command.get_program()));
            None
        }
        output => Some(output.expect("the program can be started")),
    }
}
