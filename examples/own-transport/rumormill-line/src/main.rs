//! The program `rumormill` with the transport `line`: `rumormill-line ping line://127.0.0.1:7946`.

use transport_line as _;

fn main() -> std::process::ExitCode {
    rumormill::cli::main()
}
