//! Compares round trips over this transport with those over a bare pipe of tokio. On Windows:
//! `cargo run --release -p rumormill-transport-pipe --example round-trip`.
#![expect(clippy::print_stdout, reason = "a program shows what it measured")]

#[cfg(windows)]
mod measure;

#[cfg(windows)]
#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (bare, ours) = measure::medians().await?;
    let ratio = ours.as_secs_f64() / bare.as_secs_f64();
    println!("bare pipe {bare:?}, transport {ours:?}, {ratio:.2} times");
    Ok(())
}

#[cfg(not(windows))]
fn main() {
    println!("named pipes need Windows");
}
