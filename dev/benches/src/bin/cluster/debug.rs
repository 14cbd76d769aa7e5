//! Measures how much more CPU time three nodes take in a debug build of a program that depends on
//! rumormill than in a release build.

use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use crate::{
    Outcome,
    options::{Options, Part, Transports},
    row::{Required, Row},
    test_cluster::{CLUSTER_TIMEOUT, TestCluster},
};

pub(crate) fn measure(
    transports: Transports,
    options: &Options,
    temp_dir: &Path,
) -> Outcome<Vec<Row>> {
    let (release, debug) = (env::current_exe()?, build()?);
    let (mut in_release, mut in_debug) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        in_release.push(run_once(&release, transports, temp_dir)?.as_secs_f64());
        in_debug.push(run_once(&debug, transports, temp_dir)?.as_secs_f64());
    }
    let row = |figure: &str, value, required| Row {
        part: Part::Debug,
        transports,
        label: format!("{NODES} nodes, {REQUESTS} requests each: {figure}"),
        value,
        required,
    };
    let ratio = median(in_debug.iter().zip(&in_release).map(|(debug, release)| debug / release));
    let in_ms = |seconds: &[f64]| format!("{:.0} ms", 1000.0 * median(seconds.iter().copied()));
    Ok(vec![
        row("release", in_ms(&in_release), Required::Nothing),
        row("debug", in_ms(&in_debug), Required::Nothing),
        row("ratio", format!("{ratio:.1}"), Required::at_most(10.0, ratio, "<= 10")),
    ])
}

/// Builds this program without optimisation. The benchmarks are a workspace of their own, so the
/// settings of rumormill's workspace do not apply, as for other programs.
fn build() -> Outcome<PathBuf> {
    let current = env::current_exe()?;
    let [name, target] = [current.file_name().map(Path::new), current.ancestors().nth(2)]
        .map(|it| it.ok_or("this program has a strange path"));
    let (name, target) = (name?, target?);
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--quiet", "--bin", "cluster", "--target-dir"]).arg(target);
    cargo.current_dir(env!("CARGO_MANIFEST_DIR")).stdin(Stdio::null());
    // Those that `cargo run` has set would make it run the build scripts of dependencies again.
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("CARGO_MANIFEST_") || name.starts_with("CARGO_PKG_") {
            cargo.env_remove(name);
        }
    }
    let debug = target.join("debug").join(name);
    if debug == current {
        Err("run this with --release".into())
    } else if cargo.status()?.success() {
        Ok(debug)
    } else {
        Err("the debug build failed".into())
    }
}

/// Returns the CPU time of a cluster in which each node sends requests to the others.
fn run_once(program: &Path, transports: Transports, temp_dir: &Path) -> Outcome<Duration> {
    let mut cluster = TestCluster::of_program(program, transports, temp_dir, NODES)?;
    for node in 1..NODES {
        cluster.join(node, 0)?;
    }
    cluster.wait("nodes did not join", CLUSTER_TIMEOUT, TestCluster::is_converged)?;
    for node in &mut cluster.nodes {
        node.request(REQUESTS)?;
    }
    cluster.wait("nodes did not reply", CLUSTER_TIMEOUT, |cluster| {
        cluster.replied.len() == cluster.nodes.len()
    })?;
    cluster.cpu_time()
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

const NODES: usize = 3;
const REQUESTS: usize = 100;
