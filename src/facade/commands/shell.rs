//! The released paths below `rmq::commands::shell`.

pub mod completions {
    pub use rmq_commands::shell::completions::{Completions, script};
}

pub mod json_keys {
    pub use rmq_commands::shell::json_keys::{page, parts, properties, values_of_any_key};
}

pub mod live {
    pub use rmq_commands::shell::live::{VARIABLE, answer, completed};
}

pub mod man {
    pub use rmq_commands::shell::man::{Man, pages};
}
