//! The program `rumormill`, which runs nodes and brokers, and controls and measures them.

fn main() -> std::process::ExitCode {
    rumormill::cli::main()
}
