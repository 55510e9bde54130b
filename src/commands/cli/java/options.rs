//! Finds the JVM options in the arguments and the environment of a script.

/// Environment variables that the JVM reads itself. Other programs on the machine share them, so only
/// their system properties are taken.
const JVM_VARIABLES: [&str; 2] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];
/// Environment variables that Apache's scripts pass to the JVM.
const SCRIPT_VARIABLES: [&str; 2] = ["JAVA_OPT", "JAVA_OPT_EXT"];
/// Like [`JVM_VARIABLES`], but overrides the command line.
const OVERRIDING_VARIABLE: &str = "_JAVA_OPTIONS";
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
    /// In the order in which they apply.
    properties: Vec<Property>,
    /// The properties of [`OVERRIDING_VARIABLE`].
    overriding: Vec<Property>,
    /// All other JVM options.
    pub(super) others: Vec<String>,
}

/// A system property (`-Dname=value`).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Property {
    pub(super) name: String,
    pub(super) value: String,
    /// Whether it comes from a variable that all Java programs on the machine read.
    pub(super) is_for_all_programs: bool,
}

impl Property {
    fn parse(word: &str) -> Option<Self> {
        let (name, value) = word.strip_prefix("-D")?.split_once('=')?;
        Some(Self { name: name.to_owned(), value: value.to_owned(), is_for_all_programs: false })
    }

    fn in_jvm_variable(variable: &str) -> Vec<Self> {
        let text = std::env::var(variable).unwrap_or_default();
        let properties = words_of(&text).into_iter().filter_map(|word| Self::parse(&word));
        properties.map(|property| Self { is_for_all_programs: true, ..property }).collect()
    }
}

impl JvmOptions {
    /// Reads the JVM options in the environment.
    pub fn from_environment() -> Self {
        let mut options = Self {
            properties: JVM_VARIABLES.into_iter().flat_map(Property::in_jvm_variable).collect(),
            overriding: Property::in_jvm_variable(OVERRIDING_VARIABLE),
            others: Vec::new(),
        };
        for variable in SCRIPT_VARIABLES {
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
        match Property::parse(word) {
            Some(property) => self.properties.push(property),
            None => self.others.push(word.to_owned()),
        }
    }

    /// All system properties. If a name is repeated, the last value applies.
    pub(super) fn properties(&self) -> impl DoubleEndedIterator<Item = &Property> {
        self.properties.iter().chain(&self.overriding)
    }

    /// Returns the value of a system property.
    pub(super) fn property(&self, name: &str) -> Option<&str> {
        let found = self.properties().rfind(|property| property.name == name);
        found.map(|property| property.value.as_str())
    }
}

/// Splits a variable as the JVM does: text between two equal quotes keeps its spaces and other quotes.
fn words_of(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for character in text.chars() {
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (None, _) if character.is_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    words
}

fn is_jvm_option(word: &str) -> bool {
    WITH_VALUE.contains(&word)
        || WORDS.contains(&word)
        || PREFIXES.iter().any(|prefix| word.len() > prefix.len() && word.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::{JvmOptions, words_of};

    #[test]
    fn only_the_outer_quotes_of_a_variable_are_removed() {
        assert_eq!(words_of(r#"-Da='{"b": 1}' "-Dc=it's""#), [r#"-Da={"b": 1}"#, "-Dc=it's"]);
    }

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn jvm_options_are_separated_from_other_arguments() {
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
