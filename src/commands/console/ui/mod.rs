//! The components from which views are built. `static/console.css` has their styles.

pub mod body;
pub mod chart;
pub mod figure;
pub mod frame;
pub mod numbers;
pub mod parts;
pub mod table;
