//! The program `rumormill` with the transport `line` and the source `hosts`:
//! `rumormill-line ping line://127.0.0.1:7946`.

use source_hosts as _;
use transport_line as _;

fn main() -> std::process::ExitCode {
    rumormill::cli::main()
}
