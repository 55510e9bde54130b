//! Corrects misspelt keys in a configuration file. A key is not corrected if the broker could not
//! open its store with the corrected setting, for example because the value differs from the size
//! of the existing files.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::{CheckedFile, FileKind, meant};
use crate::{StartError, settings};
use rmq_broker::config::keys::BrokerConfig;
use rmq_store::inspect::StoreSizes;
use rmq_store::{OsDisk, StoreConfig, UNIT_LEN};
use rmq_util::config_keys::{SetError, When, apache};
use rmq_util::text_file::Replacement;

/// A correction of one line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Correction {
    /// The file.
    pub file: PathBuf,
    /// Line number, starting at 1.
    pub line: usize,
    /// The current line.
    pub before: String,
    /// The corrected line.
    pub after: String,
    /// How the correction changes the configuration.
    pub effect: String,
    /// Why the line is not corrected; null if it is.
    pub refused: Option<String>,
}

/// The corrections of a file, and the corrected text.
pub struct Plan {
    file: PathBuf,
    /// The corrected file, in its encoding.
    text: Vec<u8>,
    /// All possible corrections, including refused ones.
    pub corrections: Vec<Correction>,
}

impl Plan {
    /// Creates the plan for `file`. Only the files of brokers are corrected.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn of(file: &Path) -> Result<Self, StartError> {
        let text = settings::read_file(file)?;
        if FileKind::of(file, text.as_str()).is_some() {
            return Ok(Self {
                file: file.to_owned(),
                text: text.rewritten(text.as_str()),
                corrections: Vec::new(),
            });
        }
        Ok(Self::for_file(&CheckedFile::new(file, text)))
    }

    /// Plans the corrections of a broker's file. A refused correction is listed, but leaves its
    /// line unchanged.
    fn for_file(file: &CheckedFile) -> Self {
        let mut lines: Vec<String> = file.text.as_str().split('\n').map(str::to_owned).collect();
        let mut corrections = Vec::new();
        for property in &file.properties {
            let key = property.key.as_str();

            // If the file also sets the correct key, the misspelt line stays.
            let correct = meant(key).filter(|correct| file.given(correct).is_none());
            let at = property.line.saturating_sub(1);
            let (Some(correct), Some(line)) = (correct, lines.get(at).cloned()) else { continue };
            // Keys that are written with escapes are not corrected.
            let Some(rest) = line.trim_start().strip_prefix(key) else { continue };
            let indent = line.len() - line.trim_start().len();
            let after = format!("{}{correct}{rest}", line.get(..indent).unwrap_or_default());

            let refused = refusal(file, correct, &property.value);
            if refused.is_none()
                && let Some(slot) = lines.get_mut(at)
            {
                slot.clone_from(&after);
            }

            corrections.push(Correction {
                file: file.path.clone(),
                line: property.line,
                before: line.trim_end().to_owned(),
                after: after.trim_end().to_owned(),
                effect: effect(file, correct, &property.value),
                refused,
            });
        }
        Self { file: file.path.clone(), text: file.text.rewritten(&lines.join("\n")), corrections }
    }

    /// Whether any line will be corrected.
    pub fn changes_something(&self) -> bool {
        self.corrections.iter().any(|correction| correction.refused.is_none())
    }

    /// Writes the file. Keeps the previous version beside it, with the suffix `.bak`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self) -> Result<(), StartError> {
        Replacement::begin(&self.file)
            .and_then(|file| file.finish_encoded(&self.text))
            .map_err(|source| StartError::File { path: self.file.clone(), source })
    }
}

/// Describes the value of `key` before and after the correction, and when it takes effect.
fn effect(file: &CheckedFile, key: &str, value: &str) -> String {
    if BrokerConfig::key_names().all(|known| known != key) {
        return "none: rmq ignores this key".to_owned();
    }

    let before = file.in_force(key);
    let mut after = file.config.clone();
    if after.set(key, value).is_err() {
        return format!("none: `{value}` is not a valid value of {key}");
    }

    let now = after.value_of(key).unwrap_or_default();
    if before == format!("{key}={now}") {
        return format!("none: the value is already {before}");
    }

    let when = match BrokerConfig::key(key).map(|key| key.when) {
        Some(When::Live) | None => "",
        Some(When::Start) => " after a restart",
        Some(When::Never) => ", but rmq ignores this key",
    };
    format!("{before} becomes {now}{when}")
}

/// Returns why a correction is refused: the value is invalid or does not fit the existing store.
fn refusal(file: &CheckedFile, key: &str, value: &str) -> Option<String> {
    let mut config = file.config.clone();
    if let Some(setting) = apache::BROKER.unsupported([(key, value)].into_iter()).pop() {
        return Some(setting.to_string());
    }
    if matches!(config.set(key, value), Err(SetError::Invalid { .. })) {
        return Some(format!("`{value}` is not a valid value of {key}"));
    }

    let store = config.store_config();
    if !store.root_dir.exists() {
        return None;
    }
    let Ok(sizes) = StoreSizes::look(&OsDisk, &store) else { return None };

    let (found, wanted) = sizes_of(key, &sizes, &store)?;
    if found == wanted {
        return None;
    }
    Some(format!(
        "the existing files of the store in {} have size {found}, and the broker could not open them \
         with {wanted}; use {key}={found}. An empty store would work too, but would lack all of these messages",
        store.root_dir.display()
    ))
}

/// For a key that determines a size of store files, returns the actual and the configured size.
fn sizes_of(key: &str, sizes: &StoreSizes, config: &StoreConfig) -> Option<(u64, u64)> {
    match key {
        "mappedFileSizeCommitLog" => Some((sizes.commit_log_file?, config.commit_log_file_size)),
        "mappedFileSizeConsumeQueue" => {
            let wanted = config.consume_queue_file_size.next_multiple_of(UNIT_LEN as u64);
            Some((sizes.consume_queue_file?, wanted))
        }
        "maxHashSlotNum" => Some((sizes.index?.0.into(), config.max_hash_slot_num.into())),
        "maxIndexNum" => Some((sizes.index?.1.into(), config.max_index_num.into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{CheckedFile, Plan};
    use rmq_util::properties::{parse, value};
    use rmq_util::text::reading::Text;
    use std::path::Path;

    fn plan(text: &str) -> Plan {
        Plan::for_file(&CheckedFile::new(
            Path::new("broker.conf"),
            Text::decode(text.into(), "broker.conf".as_ref()).expect("text"),
        ))
    }

    #[test]
    fn only_the_key_changes() {
        let text = "# kept: brokerIp1\n  brokerIp1 = 10.0.0.5 \n\nlistenPort:20911\nfileReserveredTime=120\nnonsense=1\n";
        let plan = plan(text);
        assert_eq!(
            plan.text,
            b"# kept: brokerIp1\n  brokerIP1 = 10.0.0.5 \n\nlistenPort:20911\nfileReservedTime=120\nnonsense=1\n"
        );
        assert_eq!(
            value(&parse(&String::from_utf8_lossy(&plan.text)), "brokerIP1"),
            Some("10.0.0.5")
        );
        let effects: Vec<&str> = plan.corrections.iter().map(|c| c.effect.as_str()).collect();
        assert_eq!(effects[1], "fileReservedTime=72 becomes 120");
        assert!(plan.changes_something());
    }

    #[test]
    fn a_misspelt_key_stays_if_the_correct_key_is_set() {
        let text = "brokerIP1=10.0.0.5\nbrokerIp1=10.0.0.6\n";
        let plan = plan(text);
        assert_eq!((plan.text.as_slice(), plan.corrections.len()), (text.as_bytes(), 0));
        assert!(!plan.changes_something());
    }

    #[test]
    fn a_size_that_does_not_fit_the_store_is_not_corrected() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("commitlog");
        std::fs::create_dir(&log).expect("a directory");
        for name in ["00000000000000000000", "00000000000000004096"] {
            std::fs::write(log.join(name), vec![0; 4096]).expect("a file");
        }
        let root = format!("storePathRootDir={}\n", dir.path().display());
        let other = plan(&format!("{root}mapedFileSizeCommitLog=8192\nbrokerNames=b\n"));
        let refused: Vec<bool> = other.corrections.iter().map(|c| c.refused.is_some()).collect();
        assert_eq!(refused, [true, false]);
        assert_eq!(
            other.text,
            format!("{root}mapedFileSizeCommitLog=8192\nbrokerName=b\n").as_bytes()
        );
        let same = plan(&format!("{root}mapedFileSizeCommitLog=4096\n"));
        assert_eq!(same.text, format!("{root}mappedFileSizeCommitLog=4096\n").as_bytes());
    }
}
