//! Stores the key-value configuration, which is persisted in `kvConfig.json`, and handles the
//! requests for it (request codes 100, 101, 102 and 219).
//!
//! Invariant: a change is on disk before the name server responds and before readers see
//! the change.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};

use super::NameServer;
use rmq_protocol::bodies::json::fastjson;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::bodies::lists::{KvConfigFile, KvTable};
use rmq_protocol::bodies::{Body, DecodedFile};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::kv::{
    GetKvConfigResponseHeader, KvConfigKeyHeader, KvNamespaceHeader, PutKvConfigHeader,
};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::text::unknown_keys::UnknownKeys;
use rmq_util::text_file;

/// Namespace for ordered topics. The key is the topic, the value its number of queues on each
/// broker, for example `brokerA:4;brokerB:4`.
pub use rmq_protocol::request::namesrv_access::ORDER_NAMESPACE;

/// Maximum size of the file in bytes. A larger file only accepts changes that do not make it
/// longer. Every broker receives the ordered topics in the response to its registration, so they must
/// fit into one frame.
const MAX_FILE_LEN: usize = 8 * 1024 * 1024;

/// The key-value configuration and its file.
#[derive(Debug)]
pub struct KvConfig {
    path: PathBuf,
    unknown_keys: UnknownKeys,
    /// Size of the file in bytes.
    len: AtomicUsize,
    current: RwLock<Arc<KvConfigFile>>,
    /// Held during a change, which writes the file. Readers do not wait for it.
    changing: Mutex<()>,
}

impl KvConfig {
    /// Loads the file at `path`. If there is none, the configuration is empty.
    pub fn load(path: PathBuf) -> io::Result<Self> {
        let file = text_file::load(&path, |text| {
            DecodedFile::<KvConfigFile>::new(text).map(|file| (file, text.len()))
        })?;
        let (unknown_keys, file, len) = match file {
            Some((file, len)) => (file.unknown_keys(&path)?, file.content, len),
            None => Default::default(),
        };
        let current = RwLock::new(Arc::new(file));
        Ok(Self {
            path,
            unknown_keys,
            len: AtomicUsize::new(len),
            current,
            changing: Mutex::default(),
        })
    }

    /// The value of `key` in `namespace`.
    pub fn get(&self, namespace: &str, key: &str) -> Option<String> {
        self.current.read().config_table.get(namespace)?.get(key).cloned()
    }

    /// All keys of a namespace, with their values; `None` if the namespace never had a key.
    pub fn list(&self, namespace: &str) -> Option<KvTable> {
        let table = self.current.read().config_table.get(namespace)?.clone();
        Some(KvTable { table })
    }

    fn change(&self, change: impl FnOnce(&mut KvConfigFile)) -> io::Result<()> {
        let _one_at_a_time = self.changing.lock();
        let mut next = KvConfigFile::clone(&self.current.read());
        change(&mut next);

        let text = fastjson::write(&next, Form::Compact).map_err(io::Error::other)?;
        let text = self.unknown_keys.added_to(text);
        if text.len() > MAX_FILE_LEN.max(self.len.load(Ordering::Relaxed)) {
            let full = format!("it may have {MAX_FILE_LEN} bytes, and would have {}", text.len());
            return Err(io::Error::other(full));
        }

        text_file::replace(&self.path, &String::from_utf8_lossy(&text))?;
        self.len.store(text.len(), Ordering::Relaxed);
        *self.current.write() = Arc::new(next);
        Ok(())
    }
}

/// PUT_KV_CONFIG. A request without a value removes the key.
pub fn put(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: PutKvConfigHeader = request.header()?;
    let (Some(namespace), Some(key)) = (header.namespace, header.key) else {
        return Err(Response::refuse(ResponseCode::SystemError, "namespace or key is null"));
    };
    let changed = server.kv.change(|file| {
        let table = file.config_table.entry(namespace).or_default();
        match header.value {
            Some(value) => drop(table.insert(key, value)),
            None => drop(table.remove(&key)),
        }
    });
    reply_to_change(server, changed)
}

/// DELETE_KV_CONFIG. Succeeds even if the key does not exist.
pub fn delete(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: KvConfigKeyHeader = request.header()?;
    let changed = server.kv.change(|file| {
        if let Some(table) = file.config_table.get_mut(&header.namespace) {
            table.remove(&header.key);
        }
    });
    reply_to_change(server, changed)
}

fn reply_to_change(server: &NameServer, changed: io::Result<()>) -> Result<Response, Response> {
    changed.map_err(|error| {
        let path = server.kv.path.display();
        Response::refuse(ResponseCode::SystemError, format!("cannot write {path}: {error}"))
    })?;
    // Cached routes may be outdated, because they contain the order configuration.
    server.routes.write().touch();
    Ok(Response::success())
}

/// GET_KV_CONFIG.
pub fn get(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: KvConfigKeyHeader = request.header()?;
    let value = server.kv.get(&header.namespace, &header.key).ok_or_else(|| {
        let KvConfigKeyHeader { namespace, key } = &header;
        let remark = format!("No config item, Namespace: {namespace} Key: {key}");
        Response::refuse(ResponseCode::QueryNotFound, remark).and_fields(FieldList::default())
    })?;
    Ok(Response::with_header(&GetKvConfigResponseHeader { value: Some(value) }))
}

/// GET_KVLIST_BY_NAMESPACE.
pub fn list(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: KvNamespaceHeader = request.header()?;
    let table = server.kv.list(&header.namespace).ok_or_else(|| {
        let remark = format!("No config item, Namespace: {}", header.namespace);
        Response::refuse(ResponseCode::QueryNotFound, remark)
    })?;
    Ok(Response::with_body(table.encode()))
}
