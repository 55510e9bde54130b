//! The released paths below `rmq::commands::output`.

pub use rmq_cli::output::{Colour, Format, Printer, log_is_coloured, log_stream};

pub mod changes {
    pub use rmq_cli::output::changes::{
        ChangeRow, UNCHANGED, WOULD_CHANGE, Way, carry_out, conclude, conclude_outcomes, results,
        with_outcomes,
    };
}

pub mod frame {
    pub use rmq_cli::output::frame::Frame;
}

pub mod html {
    pub use rmq_cli::output::html::{Asked, body, encoded, moment, note, table, text, with_code};
}

pub mod language {
    pub use rmq_cli::output::language::Language;
}

pub mod progress {
    pub use rmq_cli::output::progress::{Bar, Progress, spinner};
}

pub mod selection {
    pub use rmq_cli::output::selection::ViewArgs;
}

pub mod stream {
    pub use rmq_cli::output::stream::Stream;
}

pub mod view {
    pub use rmq_cli::output::view::{Column, Grid, Heading, View};
}

pub mod watch {
    pub use rmq_cli::output::watch::watch;
}
