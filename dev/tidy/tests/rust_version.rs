//! Checks that the declared minimal version of Rust can compile all locked dependencies.
//!
//! Clippy checks our own code, with `incompatible_msrv`.

use cargo_metadata::MetadataCommand;
use rumormill_tidy::tree;

#[test]
fn no_locked_dependency_needs_a_newer_rust() {
    let manifest = tree::root().join("Cargo.toml");
    let options = ["--locked".to_owned()];
    let metadata = MetadataCommand::new().manifest_path(manifest).other_options(options).exec();
    let metadata = metadata.expect("cargo describes the workspace that it tests");
    let members = metadata.workspace_packages();
    let declared = members.iter().filter_map(|member| member.rust_version.as_ref()).min();
    let declared = declared.expect("the workspace declares rust-version");
    for package in &metadata.packages {
        let Some(needed) = &package.rust_version else { continue };
        let (name, version) = (&package.name, &package.version);
        assert!(
            needed <= declared,
            "{name} {version} needs Rust {needed}, and Cargo.toml declares {declared}: choose an \
             earlier release with `cargo update {name} --precise`, or raise rust-version"
        );
    }
}

#[test]
fn releases_and_the_image_are_built_with_the_compiler_that_ci_tests() {
    let ci = tree::text(".github/workflows/ci.yml");
    let version = ci.lines().find_map(|line| line.trim().strip_prefix("RUSTUP_TOOLCHAIN: "));
    let version = version.expect("the workflow names its compiler");
    for (file, expected) in [
        (".github/workflows/release.yml", format!("RUSTUP_TOOLCHAIN: {version}\n")),
        ("Containerfile", format!("/rust:{version}-")),
    ] {
        assert!(tree::text(file).contains(&expected), "{file} lacks {expected}");
    }
}
