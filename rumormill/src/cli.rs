//! The `rumormill` command, as a library. The command supports every transport that is linked into
//! its binary, so this is all you need to build it with your own transport:
//!
//! ```no_run
//! # mod my_transport {}
//! use my_transport as _;
//!
//! fn main() -> std::process::ExitCode {
//!     rumormill::cli::main()
//! }
//! ```
//!
//! Data goes to standard output and messages go to standard error. The exit code is 0, 1 or 2.

pub use rumormill_cli::main;
