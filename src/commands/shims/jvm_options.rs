//! Finds the JVM options in the arguments and the environment of a script. These options have
//! no effect, except for some system properties.

use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::Printer;
use rmq_node::settings::java_properties::Pairs;

/// Environment variables that Apache's scripts pass to the JVM.
const VARIABLES: [&str; 2] = ["JAVA_OPT", "JAVA_OPT_EXT"];
/// JVM options whose value is the next word.
const WITH_VALUE: [&str; 3] = ["-cp", "-classpath", "-jar"];
/// Other JVM options that do not begin with one of [`PREFIXES`].
const WORDS: [&str; 4] = ["-server", "-client", "-ea", "-esa"];
/// Prefixes of JVM options.
const PREFIXES: [&str; 7] =
    ["-X", "-D", "-verbose:", "-ea:", "-javaagent:", "-agentlib:", "--add-"];

/// JVM options, separated into system properties and others.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct JvmOptions {
    /// System properties (`-Dname=value`) in the order in which they were given.
    properties: Vec<(String, String)>,
    /// All other JVM options.
    others: Vec<String>,
}

impl JvmOptions {
    /// Reads the JVM options in the environment.
    pub fn from_environment() -> Self {
        let mut options = Self::default();
        for variable in VARIABLES {
            let text = std::env::var(variable).unwrap_or_default();
            text.split_whitespace().for_each(|word| options.take(word));
        }
        options
    }

    /// Takes the JVM options at the beginning of `words`, as in `tools.sh -Xmx1g CLASS`. Returns
    /// the remaining words.
    pub fn take_leading<'w>(&mut self, mut words: &'w [String]) -> &'w [String] {
        while let [word, rest @ ..] = words
            && is_jvm_option(word)
        {
            self.take(word);
            words = match rest {
                [value, rest @ ..] if WITH_VALUE.contains(&word.as_str()) => {
                    self.take(value);
                    rest
                }
                rest => rest,
            };
        }
        words
    }

    /// Takes all words that look like JVM options. Returns the remaining words. Must not be used if
    /// a value of another option can look like a JVM option.
    pub fn take_all(&mut self, words: &[String]) -> Vec<String> {
        let (taken, left): (Vec<&String>, Vec<&String>) =
            words.iter().partition(|word| is_jvm_option(word));
        taken.into_iter().for_each(|word| self.take(word));
        left.into_iter().cloned().collect()
    }

    fn take(&mut self, word: &str) {
        match word.strip_prefix("-D").and_then(|property| property.split_once('=')) {
            Some((name, value)) => self.properties.push((name.to_owned(), value.to_owned())),
            None => self.others.push(word.to_owned()),
        }
    }

    /// Returns the value of a system property. If the property is repeated, the last value applies.
    fn property(&self, name: &str) -> Option<&str> {
        self.properties.iter().rev().find(|(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    /// Converts the system properties to settings of a server with `keys`. Prints a note with the
    /// options that have no effect.
    pub fn settings(&self, out: &Printer, keys: fn(&str, &str) -> Option<Pairs>) -> Pairs {
        let mut settings = Vec::new();
        let mut ineffective = Vec::new();
        for (name, value) in &self.properties {
            match keys(name, value) {
                Some(pairs) => settings.extend(pairs),
                None => ineffective.push(format!("-D{name}={value}")),
            }
        }
        self.note_without_effect(out, &ineffective);
        settings
    }

    /// Applies the system properties to the global options of a client. If `namesrv` is already
    /// set, it is not changed.
    pub fn apply_to_client(&self, global: &mut GlobalArgs) -> CommandResult {
        if global.namesrv.is_none() {
            global.namesrv = self.property("rocketmq.namesrv.addr").map(str::to_owned);
        }
        let is_true =
            |name: &str| self.property(name).is_some_and(|v| v.eq_ignore_ascii_case("true"));
        if is_true("tls.enable") {
            // By default, Java's clients do not verify the certificates of servers.
            match (is_true("tls.client.authServer"), self.property("tls.client.trustCertPath")) {
                (true, Some(path)) => global.ca = Some(path.into()),
                (true, None) => {
                    return Err(CommandError::usage(
                        "tls.client.authServer=true needs tls.client.trustCertPath",
                    ));
                }
                (false, _) => global.insecure = true,
            }
        }
        Ok(())
    }

    /// Prints a note with the options that have no effect on a client.
    pub fn note_without_effect_on_client(&self, out: &Printer) {
        const EFFECTIVE: [&str; 4] = [
            "rocketmq.namesrv.addr",
            "tls.enable",
            "tls.client.authServer",
            "tls.client.trustCertPath",
        ];
        let left = self.properties.iter().filter(|(name, _)| !EFFECTIVE.contains(&name.as_str()));
        let left: Vec<String> = left.map(|(name, value)| format!("-D{name}={value}")).collect();
        self.note_without_effect(out, &left);
    }

    fn note_without_effect(&self, out: &Printer, properties: &[String]) {
        let words: Vec<&str> = self.others.iter().chain(properties).map(String::as_str).collect();
        if !words.is_empty() {
            out.note(&format!("no JVM runs here; without effect: {}", words.join(" ")));
        }
    }
}

fn is_jvm_option(word: &str) -> bool {
    WITH_VALUE.contains(&word)
        || WORDS.contains(&word)
        || PREFIXES.iter().any(|prefix| word.len() > prefix.len() && word.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::JvmOptions;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn what_is_for_the_jvm_is_taken_and_the_rest_left() {
        let mut options = JvmOptions::default();
        let line = words("-Xmx1g -cp a:b -Drocketmq.namesrv.addr=h:1 Class -Xnot-mine -n x");
        assert_eq!(options.take_leading(&line), words("Class -Xnot-mine -n x"));
        assert_eq!(options.property("rocketmq.namesrv.addr"), Some("h:1"));
        assert_eq!(options.others, words("-Xmx1g -cp a:b"));
        let left = options.take_all(&words("-n h:1 -Xms2g -c f -XX:+UseG1GC -p"));
        assert_eq!(left, words("-n h:1 -c f -p"));
        assert_eq!(options.others, words("-Xmx1g -cp a:b -Xms2g -XX:+UseG1GC"));
    }
}
