//! Encodes and decodes messages: their properties, batches, compressed bodies and stored records.

pub mod batch;
pub mod compression;
pub mod lost;
pub mod properties;
pub mod recall_handle;
pub mod receipt_handle;
pub mod received;
pub mod record;
pub mod sys_flag;
pub mod unique_id;
