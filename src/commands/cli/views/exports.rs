//! The tables of `rmq export`.

use crate::output::view::{Column, View};
use rmq_admin::export::configs::Configs;
use rmq_admin::export::metadata::Metadata;
use rmq_admin::export::metrics::Metrics;

/// Implements [`View`] for documents, which have no rows: a table shows their name only.
macro_rules! document {
    ($($view:ty => $name:literal,)*) => {$(
        impl View for $view {
            fn columns() -> Vec<Column<Self>> {
                vec![Column::text("DOCUMENT", |_: &Self| $name.to_owned())]
            }

            fn name(&self) -> String {
                $name.to_owned()
            }
        }
    )*};
}

document! {
    Metadata => "metadata",
    Configs => "configs",
    Metrics => "metrics",
}
