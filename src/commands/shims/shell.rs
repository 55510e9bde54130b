//! A shell for images that contain nothing but rmq. It runs the command lines that containers of RocketMQ
//! have, such as `sh mqbroker -n namesrv:9876` and `sh -c "cd ../bin && ./mqnamesrv"`.
//!
//! It knows simple commands with quotes and variables, separated by `;`, `&&` or line ends, and the built-in
//! commands `cd`, `export`, `set`, `exec`, `sleep`, `mkdir` and `echo`. Only `echo` can write to a file, with
//! `>` or `>>`. Anything else is an error.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::iter::Peekable;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::str::Chars;
use std::time::Duration;

use super::scripts::is_script;
use crate::lifecycle::conclude;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_util::platform;
use rmq_util::text::reading::{MAX_FILE_LEN, has_placeholder, not_utf8, read_text};

/// Name under which this program is a shell.
const SHELL: &str = "sh";

/// A call of this program as a shell.
pub struct ShellCall {
    /// The arguments of the shell.
    words: Vec<String>,
}

impl ShellCall {
    /// Returns the call, if this process was started as `sh`. Containers whose entry point is rmq start it with
    /// `sh` or the path of a script as the first argument.
    pub fn from_arguments(arguments: &[OsString]) -> Option<Self> {
        let text = |word: &OsString| word.to_string_lossy().into_owned();
        let words: Vec<String> = arguments.iter().map(text).collect();
        let is_shell = |word: &String| file_name(word) == SHELL;
        // `rmq mqadmin` is a command of its own.
        let is_script = |word: &String| is_script(file_name(word)) && word != "mqadmin";

        let skipped = match words.as_slice() {
            [program, ..] if is_shell(program) => 1,
            [_, first, ..] if is_shell(first) => 2,
            [_, first, ..] if is_script(first) => 1,
            _ => return None,
        };
        Some(Self { words: words.into_iter().skip(skipped).collect() })
    }

    /// Runs the command line.
    pub fn run(&self) -> ExitCode {
        match self.try_run() {
            Ok(code) => code,
            Err(error) => conclude(&Cli::new(GlobalArgs::without_options()), Err(error)),
        }
    }

    fn try_run(&self) -> CommandResult<ExitCode> {
        let is_option = |word: &&String| word.starts_with(['-', '+']);
        let options: Vec<&String> = self.words.iter().take_while(is_option).collect();
        let rest = &self.words[options.len()..];
        let Some((first, arguments)) = rest.split_first() else {
            return Err(CommandError::usage("this shell runs commands, but has no prompt")
                .hint("sh mqbroker -n namesrv:9876, or sh -c 'COMMAND'"));
        };

        if options.iter().any(|option| option.contains('c')) {
            return run_text(first, Path::new("-c"));
        }
        if is_replaced(first) {
            return Err(execute(first, &mut process(first, arguments)));
        }
        let text = read_text(first.as_ref(), MAX_FILE_LEN)
            .map_err(|error| CommandError::io(format!("reading the script {first}"), &error))?;
        run_text(&text, first.as_ref())
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether this program replaces the command `word`.
fn is_replaced(word: &str) -> bool {
    let name = file_name(word);
    name == "rmq" || name == SHELL || is_script(name)
}

/// Replaces this process by `process`. Returns only if that fails.
fn execute(word: &str, process: &mut Command) -> CommandError {
    not_run(word, &platform::replace_process(process))
}

fn not_run(word: &str, error: &std::io::Error) -> CommandError {
    CommandError::io(format!("running {word}"), error)
        .hint("without another shell, only rmq and Apache's scripts can run here")
}

/// Runs the commands in `text` one after the other, until one fails. Errors call the script `path`.
fn run_text(text: &str, path: &Path) -> CommandResult<ExitCode> {
    let mut script = Script::new(text, path);
    while let Some(mut words) = script.next_command()? {
        // Leading words such as `NAME=value` set variables.
        let count = words.iter().take_while(|word| setting(word).is_some()).count();
        let settings: Vec<String> = words.drain(..count).collect();
        if words.first().is_some_and(|word| word == "exec") {
            words.remove(0);
        }

        let Some((word, arguments)) = words.split_first() else {
            script.set(&settings);
            continue;
        };

        match word.as_str() {
            "cd" => {
                let directory = arguments.first().map_or("/", String::as_str);
                env::set_current_dir(directory)
                    .map_err(|error| CommandError::io(format!("cd {directory}"), &error))?;
            }
            "export" => script.set(arguments),
            // Options such as `set -e` are ignored. This shell always stops at the first failure.
            "set" => {}
            "echo" => echo(arguments, script.output.take())?,
            #[expect(clippy::disallowed_methods, reason = "the script asks for this pause")]
            "sleep" => std::thread::sleep(seconds(&arguments.join(" "))?),
            "mkdir" => {
                for directory in arguments.iter().filter(|word| *word != "-p") {
                    std::fs::create_dir_all(directory)
                        .map_err(|error| CommandError::io(format!("mkdir {directory}"), &error))?;
                }
            }
            _ => {
                let mut process = process(word, arguments);
                process.envs(&script.variables);
                process.envs(settings.iter().filter_map(|word| setting(word)));
                // The last command replaces the shell, so that it receives the container's signals.
                if script.is_at_end() {
                    return Err(execute(word, &mut process));
                }
                let status = process.status().map_err(|error| not_run(word, &error))?;
                if !status.success() {
                    let code = status.code().and_then(|code| u8::try_from(code).ok());
                    return Ok(ExitCode::from(code.unwrap_or(1)));
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a line to `output`, or else to standard output. With `-e`, `\n` stands for a line end.
fn echo(arguments: &[String], output: Option<File>) -> CommandResult {
    let line = match arguments {
        [option, words @ ..] if option == "-e" => words.join(" ").replace("\\n", "\n"),
        words => words.join(" "),
    };
    match output {
        Some(mut file) => {
            writeln!(file, "{line}").map_err(|error| CommandError::io("echo", &error))
        }
        None => Cli::new(GlobalArgs::without_options()).out.bytes(&[line.as_bytes(), b"\n"]),
    }
}

/// Reads the argument of `sleep`, such as `5`, `5s` or `0.5`.
fn seconds(text: &str) -> CommandResult<Duration> {
    let number = text.trim_end_matches('s').parse().ok();
    let time = number.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.ok_or_else(|| CommandError::usage(format!("sleep needs seconds, found `{text}`")))
}

/// The process for a command.
fn process(word: &str, arguments: &[String]) -> Command {
    let this_program = if is_replaced(word) { env::current_exe().ok() } else { None };
    let mut process = Command::new(this_program.as_deref().unwrap_or(Path::new(word)));
    platform::set_program_name(&mut process, word);
    process.args(arguments);
    process
}

/// Name and value in a word such as `NAME=value`.
fn setting(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| !name.is_empty() && name.chars().all(is_name))
}

fn is_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// The commands that have not run yet.
struct Script<'t> {
    path: &'t Path,
    line_count: usize,
    rest: Peekable<Chars<'t>>,
    /// Variables that the script has set.
    variables: BTreeMap<String, String>,
    /// The file to which the current `echo` writes.
    output: Option<File>,
}

impl<'t> Script<'t> {
    fn new(text: &'t str, path: &'t Path) -> Self {
        let line_count = text.lines().count();
        let rest = text.chars().peekable();
        Self { path, line_count, rest, variables: BTreeMap::new(), output: None }
    }

    fn set(&mut self, settings: &[String]) {
        let settings = settings.iter().filter_map(|word| setting(word));
        self.variables.extend(settings.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    fn is_at_end(&self) -> bool {
        self.rest.clone().all(|letter| letter.is_whitespace() || letter == ';')
    }

    /// Returns the words of the next command; `None` after the last one.
    fn next_command(&mut self) -> CommandResult<Option<Vec<String>>> {
        let mut words = Vec::new();
        loop {
            let Some(&next) = self.rest.peek() else {
                return Ok(if words.is_empty() { None } else { Some(words) });
            };
            match next {
                '#' => while self.rest.next_if(|letter| *letter != '\n').is_some() {},
                ';' | '\n' | '&' => {
                    self.rest.next();
                    if next == '&' && self.rest.next() != Some('&') {
                        return Err(unknown('&'));
                    }
                    if !words.is_empty() {
                        return Ok(Some(words));
                    }
                }
                '>' if words.first().is_some_and(|word| word == "echo") => self.redirect()?,
                '>' => return Err(unknown('>')),
                next if next.is_whitespace() => drop(self.rest.next()),
                _ => words.extend(self.next_word()?),
            }
        }
    }

    /// Reads `> FILE` or `>> FILE`, and opens the file.
    fn redirect(&mut self) -> CommandResult {
        self.rest.next();
        let appends = self.rest.next_if_eq(&'>').is_some();
        while self.rest.next_if_eq(&' ').is_some() {}
        let [path] = &self.next_word()?[..] else { return Err(unknown('>')) };
        let file =
            File::options().write(true).create(true).append(appends).truncate(!appends).open(path);
        self.output =
            Some(file.map_err(|error| CommandError::io(format!("opening {path}"), &error))?);
        Ok(())
    }

    /// Reads one word. A variable without quotes can have several words, or none.
    fn next_word(&mut self) -> CommandResult<Vec<String>> {
        let mut words = Vec::new();
        let mut word = None::<String>;
        while let Some(&next) = self.rest.peek() {
            if next.is_whitespace() || matches!(next, ';' | '&' | '>') {
                break;
            }
            self.rest.next();
            match next {
                '\'' => {
                    let word = word.get_or_insert_default();
                    word.extend(std::iter::from_fn(|| self.rest.next_if(|letter| *letter != '\'')));
                    self.rest.next().ok_or_else(|| CommandError::usage("a quote is not closed"))?;
                }
                '"' => {
                    let quoted = self.quoted()?;
                    word.get_or_insert_default().push_str(&quoted);
                }
                '\\' => {
                    // Before a line end, it joins two lines.
                    if let Some(escaped) = self.rest.next().filter(|letter| *letter != '\n') {
                        word.get_or_insert_default().push(escaped);
                    }
                }
                '$' => {
                    let value = self.variable()?;
                    let mut parts = value.split_whitespace();
                    if value.starts_with(char::is_whitespace) {
                        words.extend(word.take());
                    }
                    if let Some(first) = parts.next() {
                        word.get_or_insert_default().push_str(first);
                    }
                    for part in parts {
                        words.extend(word.replace(part.to_owned()));
                    }
                    if value.ends_with(char::is_whitespace) {
                        words.extend(word.take());
                    }
                }
                '|' | '<' | '(' | ')' | '`' | '*' | '?' => return Err(unknown(next)),
                _ => word.get_or_insert_default().push(next),
            }
        }
        words.extend(word);
        if words.iter().any(|word| has_placeholder(word)) {
            let line = self.line_count + 1 - self.rest.clone().filter(|c| *c == '\n').count();
            let headline = format!("cannot read the script {}", self.path.display());
            let problem = format!("line {line}: {}", not_utf8(self.path));
            return Err(CommandError::failed(headline).because(problem));
        }
        Ok(words)
    }

    /// Reads the rest of a text in double quotes.
    fn quoted(&mut self) -> CommandResult<String> {
        let mut text = String::new();
        while let Some(next) = self.rest.next() {
            match next {
                '"' => return Ok(text),
                '\\' => match self.rest.next_if(|next| "$`\"\\\n".contains(*next)) {
                    Some('\n') => {}
                    escaped => text.push(escaped.unwrap_or('\\')),
                },
                '$' => text.push_str(&self.variable()?),
                '`' => return Err(unknown('`')),
                _ => text.push(next),
            }
        }
        Err(CommandError::usage("a quote is not closed"))
    }

    /// Reads a variable after its `$`, such as `NAME`, `{NAME}` or `{NAME:-default}`, and returns its value.
    fn variable(&mut self) -> CommandResult<String> {
        let inner: String = match self.rest.peek() {
            Some('{') => self.rest.by_ref().skip(1).take_while(|letter| *letter != '}').collect(),
            Some('(') => return Err(unknown('$')),
            _ => {
                let mut name = String::new();
                name.extend(std::iter::from_fn(|| self.rest.next_if(|letter| is_name(*letter))));
                name
            }
        };

        let (name, default) = inner.split_once(":-").unwrap_or((&inner, ""));
        if name.is_empty() || !name.chars().all(is_name) {
            return Err(unknown('$'));
        }
        let value = self.variables.get(name).cloned().or_else(|| env::var(name).ok());
        Ok(value.filter(|value| !value.is_empty()).unwrap_or_else(|| default.to_owned()))
    }
}

fn unknown(sign: char) -> CommandError {
    CommandError::usage(format!("this shell does not know what `{sign}` does here"))
        .hint("it runs simple commands with variables, separated by && or ;")
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, Script};
    use rmq_util::text::reading::Text;

    fn commands(text: &str) -> Vec<Vec<String>> {
        let variables =
            [("A", "a"), ("TWO", "x y"), ("NONE", "")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let mut script = Script::new(text, "a.sh".as_ref());
        script.variables = BTreeMap::from(variables);
        std::iter::from_fn(|| script.next_command().expect("known signs")).collect()
    }

    #[test]
    fn command_lines_are_split_as_a_shell_does() {
        for (text, expected) in [
            ("sh mqbroker -n $A:9876", &[&["sh", "mqbroker", "-n", "a:9876"][..]][..]),
            ("a 'b $A' \"$TWO\" b\\ c", &[&["a", "b $A", "x y", "b c"]]),
            ("a $TWO$NONE \"\" ${NONE:-d}e $NONE", &[&["a", "x", "y", "", "de"]]),
            ("cd /x && ./b; # c\n\nd \\\n e\n", &[&["cd", "/x"], &["./b"], &["d", "e"]]),
            (" ;\n", &[]),
        ] {
            assert_eq!(commands(text), expected, "{text}");
        }
    }

    #[test]
    fn only_comments_can_have_another_encoding() {
        let path = "a.sh".as_ref();
        let text = Text::decode(b"a # \xb6\xa9\nb \xb6\xa9\nc\n".to_vec(), path).expect("text");
        let mut script = Script::new(text.as_str(), path);
        assert_eq!(script.next_command().expect("a command"), Some(vec!["a".to_owned()]));
        let error = script.next_command().expect_err("GBK").to_string();
        assert!(error.contains("line 2: the text is not UTF-8"), "{error}");
    }

    #[test]
    fn unsupported_syntax_is_an_error() {
        for text in
            ["a | b", "a > b", "a $(b)", "a `b`", "\"`b`\"", "a & b", "a ${b%c}", "\"a", "ls *"]
        {
            let mut script = Script::new(text, "a.sh".as_ref());
            assert!(script.next_command().is_err(), "{text}");
        }
    }
}
