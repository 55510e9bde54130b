//! Utilities that all layers use: clock, byte cursor, configuration keys, addresses, file locks, text
//! files, pages for monitoring, and functions that differ between operating systems.

/// Matches IP addresses against patterns and lists of patterns, as in Apache's white lists
/// (`RemoteAddressStrategyFactory`). Networks in CIDR notation are a type of their own, because Apache's
/// lists cannot contain them.
pub mod addresses {
    pub use rmq_util::addresses::{AddressList, Addresses, Ends, Network};

    /// The addresses of a broker for its callers. Behind a container's port or a load balancer, clients need
    /// another address than clients in the same network.
    pub mod advertised {
        pub use rmq_util::addresses::advertised::Advertised;
    }

    /// Detects server addresses that other machines cannot use.
    pub mod odd_address {
        pub use rmq_util::addresses::odd_address::OddAddress;
    }
}

/// Returns the wall-clock time in milliseconds, the unit of the protocol.
pub mod clock {
    pub use rmq_util::clock::TimestampMs;
}

/// Provides the macro `config_keys!`, with which brokers, name servers and TLS define their
/// tables of configuration keys.
pub mod config_keys {
    pub use rmq_util::config_keys::{ConfigValue, Key, SetError, Unit, When};

    /// Holds the configuration of a running server, and changes it while the server runs.
    pub mod running {
        pub use rmq_util::config_keys::running::{Change, ChangedKeys, Current, RunningConfig};
    }

    /// Types of configuration values.
    pub mod values {
        pub use rmq_util::config_keys::ConfigValue;
        pub use rmq_util::config_keys::values::{Secret, assign};
    }
}

/// Reads big-endian numbers and byte sequences, and checks every length before it is used.
pub mod cursor {
    pub use rmq_util::cursor::{Cursor, OutOfBytes};
}

/// Locks files, so that only one process at a time uses them.
pub mod file_lock {
    pub use rmq_util::file_lock::FileLock;
}

/// Finds the process that uses a port or has locked a file, so that error messages can name it.
pub mod holder {
    pub use rmq_util::holder::{Holder, LockedFile, held_by, listener, lock_on, port_holder};
}

/// Computes Java's `String.hashCode` and the iteration order of Java's `HashMap`. Apache RocketMQ
/// 4.9 stores these hash codes in files and compares them between nodes.
pub mod java_hash {
    pub use rmq_util::java_hash::{hash_map_order, string_hash};
}

/// Pages for monitoring, on the port for clients: `/metrics` has the figures of a server for Prometheus,
/// `/healthz` fails if only a restart helps, and `/readyz` tells whether it can serve clients.
pub mod monitor {
    pub use rmq_util::monitor::{
        ConfiguredLabels, Labels, Metrics, Monitor, Monitored, is_asked_by,
    };
}

/// Finds the known word that is most similar to a misspelt word, to suggest it to the user.
pub mod nearest {
    pub use rmq_util::text::nearest::nearest;
}

/// Functions that need a different implementation on each operating system.
pub mod platform {
    pub use rmq_util::platform::{
        FLUSHES_MAPPINGS, FoundLock, MAX_OPEN_FILES, RESERVES_BY_WRITING, UNKNOWN_PROCESS, boot_id,
        bytes_of, command, exchange, find_lock, is_bridge, listener, lock, next_data, opener,
        own_memory, process_start, reserve, resident_memory, sync_file_system, total_memory,
        try_lock, try_lock_shared, unlock, will_need, zero,
    };
}

/// Reads and changes text in Java's `.properties` format. Configuration files (option `-c`) and the
/// requests 25, 26, 318 and 319 use this format.
pub mod properties {
    pub use rmq_util::properties::{Property, line, parse, value, with_values};
}

/// Replaces small text files as a whole, so that a crash cannot damage them.
pub mod text_file {
    pub use rmq_util::text_file::{
        Replacement, backup_path, load, publish, replace, replace_private, sync_directory_of,
    };
}

/// Reads and changes YAML files. As in Java programs, a value such as `12345678` is read as
/// text, although it is a number in YAML.
pub mod yaml {
    pub use rmq_util::yaml::scalar_text;
}
