//! The tables of local clusters.

use crate::output::view::{Column, View};
use rmq_cluster::{DownView, LogLine, UpView};

impl View for DownView {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |v: &Self| v.name.clone()),
            Column::text("STOPPED", |v| v.stopped.join(",")),
        ]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl View for LogLine {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("NODE", |l: &Self| l.node.clone()),
            Column::text("LINE", |l| l.line.clone()),
        ]
    }

    fn name(&self) -> String {
        self.node.clone()
    }
}

impl View for UpView {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |v: &Self| v.cluster.name.clone()),
            Column::text("NAMESRV", |v| v.cluster.namesrv.clone()),
        ]
    }

    fn name(&self) -> String {
        self.cluster.name.clone()
    }
}
