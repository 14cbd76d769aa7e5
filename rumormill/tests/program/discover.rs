//! `rumormill discover`.

use std::fs;

use crate::program::process::run;

#[test]
fn the_exit_code_says_whether_a_source_is_valid_and_has_a_whole_answer() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("peers");
    let source = format!("file://{}?scheme=tls", path.display());
    for (text, code, lines, message) in [
        ("10.0.0.1\r\n", 0, &["tls://10.0.0.1:7946"][..], ""),
        ("a:1\noops\n", 1, &["tls://a:1"], "line 2: 'oops' is no address"),
        ("# none\n", 1, &[], "has found no address"),
    ] {
        fs::write(&path, text).unwrap();
        let done = run(&["discover", &source]);
        assert_eq!(done.code, Some(code), "{}", done.stderr);
        assert_eq!(done.stdout, lines);
        assert!(done.stderr.contains(message), "{}", done.stderr);
    }
    for (source, message) in [("fiel:///a", "did you mean 'file'?"), ("/a", "'/a' is no source")] {
        let done = run(&["discover", source]);
        assert!(done.code == Some(2) && done.stderr.contains(message), "{}", done.stderr);
    }
    assert!(run(&["discover"]).stdout.iter().any(|line| line.starts_with("file:// (")));
}
