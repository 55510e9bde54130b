//! The content of `config/consumerOffset.json`: Apache's table of offsets, and the keys that rmq adds.

use std::collections::BTreeMap;
use std::mem;

use serde::{Deserialize, Serialize};

use super::fences::saved::{MoveList, SavedGuards, UncheckedGroup};
use super::light_offsets::{LightPart, LightTable};
use super::losses::LossList;
use super::readers::SavedReader;
use super::reading_modes::SeenMode;
use super::slave_progress::{Consumed, MasterVersions, QueueKey};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;
use rmq_protocol::frame::MAX_FRAME_LEN;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{QueueId, QueueOffset};

/// Maximum size in bytes of the response to GET_ALL_CONSUMER_OFFSET (43): a frame, minus 64 KiB for
/// the header.
const MAX_RESPONSE_LEN: usize = MAX_FRAME_LEN - 64 * 1024;

/// The table as rmq saves it and sends it to slaves.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MarkedTable {
    pub offset_table: BTreeMap<String, BTreeMap<QueueId, QueueOffset>>,
    /// See `Offsets::agrees_with_cursors`. Apache drops this key when it writes the file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub agrees_with_cursors: bool,
    /// This key and the next two are the [`SavedGuards`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    resets: MoveList,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    followed_moves: MoveList,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    releases: Vec<QueueKey>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked_groups: Vec<UncheckedGroup>,
    /// See `Moves::next`. Only in the file, and in the response to a slave.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_move: Option<QueueOffset>,
    /// This key and the next are in files of version 0.1.4. They are known, so that the next save drops them.
    #[serde(skip_serializing_if = "Option::is_none")]
    move_history: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    master_moves: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reading_modes: Vec<SeenMode>,
    /// A copy for another broker of rmq has this key even if the list is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readers: Option<Vec<SavedReader>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: LossList,
    /// See `VersionedLosses::version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses_version: Option<u64>,
    /// This key and the next are the `SlaveProgress`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) consumed_on_slave: Vec<Consumed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) master_versions: Option<MasterVersions>,
    /// This key and the next are the offsets in light queues. Apache has the first one too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lmq_offset_table: LightTable,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) lmq_is_partial: bool,
}

impl Body for MarkedTable {}

impl MarkedTable {
    /// Encodes as much of the table as fits into one frame.
    pub(super) fn into_response(mut self) -> Vec<u8> {
        let mut body = self.encode();
        if body.len() > MAX_RESPONSE_LEN {
            // A slave that is promoted begins checks of its own, and every slave samples the readers.
            self.unchecked_groups.clear();
            self.readers = None;
            body = self.encode();
        }
        if body.len() <= MAX_RESPONSE_LEN {
            return body;
        }
        tracing::warn!(bytes = body.len(), "the table of offsets is too large for one answer");

        // Sends a part of the offsets, from a random entry on. The losses get at most half of the
        // frame.
        let mut entries = Vec::from_iter(mem::take(&mut self.offset_table));
        let start = rand::random_range(0..entries.len().max(1));
        entries.rotate_left(start);
        while !self.losses.is_empty() && self.encode().len() > MAX_RESPONSE_LEN / 2 {
            self.losses.truncate(self.losses.len() / 2);
        }

        let mut budget = MAX_RESPONSE_LEN.saturating_sub(self.encode().len());
        for entry in entries {
            let alone = ConsumerOffsetTable { offset_table: [entry].into_iter().collect() };
            let Some(left) = budget.checked_sub(alone.encode().len()) else { continue };
            budget = left;
            self.offset_table.extend(alone.offset_table);
        }
        self.encode()
    }

    pub fn set_guards(&mut self, guards: SavedGuards) {
        self.resets = guards.resets;
        self.followed_moves = guards.followed_moves;
        self.releases = guards.releases;
    }

    pub fn take_guards(&mut self) -> SavedGuards {
        SavedGuards {
            resets: mem::take(&mut self.resets),
            followed_moves: mem::take(&mut self.followed_moves),
            releases: mem::take(&mut self.releases),
        }
    }

    /// Takes out the offsets in light queues. Apache sorts them by the name of the group instead.
    pub fn take_light(&mut self) -> LightPart {
        let mut offsets = mem::take(&mut self.lmq_offset_table);
        self.offset_table.retain(|key, queues| {
            let is_light = is_light_queue(key);
            if is_light && let Some(offset) = queues.get(&QueueId(0)) {
                offsets.insert(key.clone(), *offset);
            }
            !is_light
        });

        offsets.retain(|key, offset| {
            let is_light = is_light_queue(key);
            if !is_light {
                self.offset_table
                    .entry(key.clone())
                    .or_insert_with(|| [(QueueId(0), *offset)].into_iter().collect());
            }
            is_light
        });
        LightPart { offsets, is_partial: self.lmq_is_partial }
    }
}
