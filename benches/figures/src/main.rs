//! The floor server and the load generator that `benches/figures/run` starts.

mod floor;
mod load;
mod wire;

use clap::Parser;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Parser)]
enum Command {
    /// Run a server that does only the work that no broker can avoid
    Floor(floor::Options),
    /// Run a load, and print `begin`, `end` and one line of JSON with the result
    Load(load::Options),
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Floor(options) => floor::run(&options),
        Command::Load(options) => load::run(options),
    }
}
