//! The tables of `rmq doctor`.

use crate::output::view::{Column, View};
use crate::values::or_dash;
use rmq_doctor::finding::Finding;
use rmq_doctor::route::{Step, Verdict};
use rmq_node::settings::config_lint::Problem;

impl View for Problem {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("SEVERITY", |o: &Self| o.severity.to_string()),
            Column::text("CODE", |o| o.code.to_owned()),
            Column::text("FILE", |o| o.file.display().to_string()),
            Column::number("LINE", |o| or_dash(o.line)),
            Column::text("KEY", |o| o.key.clone()),
            Column::text("FOUND", |o| o.found.clone()),
            Column::text("FIX", |o| o.fix.clone()),
        ]
    }

    fn name(&self) -> String {
        self.key.clone()
    }
}

impl View for Finding {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("SEVERITY", |f: &Self| f.severity.to_string()),
            Column::text("CODE", |f| f.code.to_owned()),
            Column::text("WHERE", |f| f.place.clone()),
            Column::text("FOUND", |f| f.found.clone()),
            Column::text("FIX", |f| f.fix.clone()),
            Column::text("CAUSE", |f: &Self| f.cause.to_owned()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.code.to_owned()
    }
}

impl View for Step {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CHECK", |s: &Self| s.check.to_owned()),
            Column::text("RESULT", |s| {
                let verdict = match s.verdict {
                    Verdict::Ok => "ok",
                    Verdict::Cause => "FAILED",
                    Verdict::Unknown => "not checked",
                };
                verdict.to_owned()
            }),
            Column::text("FOUND", |s| or_dash(Some(&s.found).filter(|text| !text.is_empty()))),
            Column::text("FIX", |s| or_dash(s.fix.as_ref())),
        ]
    }

    fn name(&self) -> String {
        self.check.to_owned()
    }
}
