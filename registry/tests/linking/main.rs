//! Tests of registration at start-up, in programs that are built as users build them.

mod fixture_workspace;

use fixture_workspace::FixtureWorkspace;

#[test]
fn a_transport_that_is_only_listed_is_absent_and_the_error_says_why() {
    let workspace = FixtureWorkspace::open();
    workspace.build(&["build", "--package", "listed"]);
    let expected = "schemes: []\n\
                    toy: no transport 'toy'; linked: none; a transport crate that only Cargo.toml \
                    lists is not linked: name it in code, as in `use my_transport as _;`, or pass \
                    its FACTORY to Registry::of or Registry::register\n";
    assert_eq!(workspace.run("debug/listed"), expected);
}

#[test]
fn a_transport_that_is_named_is_found_whatever_the_linker_optimises() {
    let workspace = FixtureWorkspace::open();
    let expected = "schemes: [\"toy\"]\n\
                    toy: carrying messages in a toy is not supported; take a real transport\n";
    workspace.build(&["build", "--package", "named"]);
    assert_eq!(workspace.run("debug/named"), expected);
    // One profile for both kinds of LTO, so that the dependencies are compiled once.
    for lto in ["lto=fat", "lto=thin"] {
        workspace.build(&["rustc", "--package", "named", "--profile", "fat", "--", "-C", lto]);
        assert_eq!(workspace.run("fat/named"), expected, "{lto}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_static_library_in_a_c_program_has_the_transports_that_are_passed_in() {
    let workspace = FixtureWorkspace::open();
    for (profile, folder) in [("fat", "fat"), ("dev", "debug")] {
        workspace.build(&["build", "--package", "embedded-given", "--profile", profile]);
        let program = workspace.link(&format!("{folder}/libembedded_given.a"));
        assert_eq!(workspace.run(&program), "1\n", "{profile}");
    }
}

/// Under fat LTO the transport is found, since all code is in one object then. The trap is a
/// program that works only in that build.
#[test]
#[cfg(target_os = "linux")]
fn a_static_library_in_a_c_program_loses_transports_that_register_themselves() {
    let workspace = FixtureWorkspace::open();
    workspace.build(&["build", "--package", "embedded-named"]);
    let program = workspace.link("debug/libembedded_named.a");
    assert_eq!(workspace.run(&program), "0\n", "nothing is lost: correct the page of the crate");
}

#[test]
fn two_versions_of_the_contract_are_refused() {
    let error = FixtureWorkspace::open().refusal(&["metadata", "--format-version", "1"], "clash");
    assert!(error.contains("links to the native library `rumormill-transport-api`"), "{error}");
    assert!(error.contains("rumormill-transport-api v0.0.1"), "{error}");
}
