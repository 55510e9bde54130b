//! Headers of requests that read or change the key-value configuration of a name server (100, 101,
//! 102 and 219).

use crate::request::header_macro::header;

header! {
    /// PUT_KV_CONFIG (100). Namespace and key are optional, because the handler itself rejects
    /// requests without them.
    PutKvConfigHeader {
        /// Namespace.
        namespace: Option<String> = "namespace",
        /// Key within the namespace.
        key: Option<String> = "key",
        /// New value. Without one, the key is deleted.
        value: Option<String> = "value",
    }
}

header! {
    /// GET_KV_CONFIG (101) and DELETE_KV_CONFIG (102).
    KvConfigKeyHeader {
        /// Namespace.
        namespace: String = "namespace",
        /// Key within the namespace.
        key: String = "key",
    }
}

header! {
    /// Response to GET_KV_CONFIG.
    GetKvConfigResponseHeader {
        /// The value, if the key exists.
        value: Option<String> = "value",
    }
}

header! {
    /// GET_KVLIST_BY_NAMESPACE (219).
    KvNamespaceHeader {
        /// Namespace.
        namespace: String = "namespace",
    }
}
