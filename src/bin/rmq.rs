//! The `rmq` binary. Runs the command line and returns its exit code.

fn main() -> std::process::ExitCode {
    rmq_commands::main(std::env::args_os())
}
