//! Headers of the response to the request 26 (configuration of a broker) and of the request 315
//! (statistics of a broker).

use crate::request::header_macro::header;

header! {
    /// Response to GET_BROKER_CONFIG (26).
    GetBrokerConfigResponseHeader {
        /// Data version of the configuration, as JSON text.
        version: String = "version",
    }
}

header! {
    /// VIEW_BROKER_STATS_DATA (315).
    ViewBrokerStatsHeader {
        /// Name of the statistic, `TOPIC_PUT_NUMS` for example.
        stats_name: String = "statsName",
        /// Key of the statistic: topic, `topic@group` or cluster.
        stats_key: String = "statsKey",
    }
}
