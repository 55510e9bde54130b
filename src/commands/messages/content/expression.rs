//! Compiles and runs jq expressions.

use std::cell::RefCell;
use std::fmt::{self, Write};
use std::time::Duration;

use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Ctx, Filter, ValT, Vars, native};
use jaq_json::Val;
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

use super::body_only::reads_only_body;
use super::budget::{Budget, Budgeted, Excess, MAX_MEMORY, MAX_TIME, Terms};
use super::deletion::without_paths;
use super::json_text::json_text;
use super::{limits, operators, patterns, random};
use rmq_cli::error::{CommandError, CommandResult};

/// Most bytes of an error. Errors quote values, which can be whole bodies.
const MAX_PROBLEM_LEN: usize = 120;
/// Bytes of stack for the compiler. Without optimisation, it needs 8 KiB for each operator.
const COMPILER_STACK: usize = 32 << 20;

/// Replaces the functions of jaq that write JSON and delete paths. jaq defines `null` only later.
const NATIVE: &str = "
    def null: [][0];
    def tojson: _json;
    def tostring: _text;
    def delpaths($paths): _delete_paths($paths);
";

/// Evaluates a term for each number of a range, so that the budget is checked.
const RANGE: &str = "
    def _range($from; $to; $by): range($from; $to; $by);
    def range($from; $to; $by): _range($from; $to; $by) as $number | $number;
";
/// Name of the definition that contains the user's expression.
const MAIN: &str = "_main";

/// A compiled jq expression.
pub(super) struct Expression {
    /// The option whose value it is.
    pub(super) option: String,
    filter: Filter<Budgeted>,
    /// Whether an input needs no field but `body`.
    pub(super) reads_only_body: bool,
    /// Longest run for one input.
    max_time: Duration,
    random: RefCell<Xoshiro256PlusPlus>,
}

/// What the input of an expression is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Message,
    /// The number of a message to generate, which is also `$i`. The random functions start from this seed.
    Generator(u64),
}

/// The results for one input, as text. They end after the first error.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Results {
    pub(super) texts: Vec<Vec<u8>>,
    pub(super) problem: Option<String>,
}

/// How results that are strings are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strings {
    Quoted,
    Bare,
}

pub(super) type Values<'v> = &'v mut dyn Iterator<Item = Result<Val, String>>;

impl Expression {
    /// Compiles the value of `option`.
    pub(super) fn new(option: &str, code: &str) -> CommandResult<Self> {
        Self::in_dialect(Dialect::Message, option, code)
    }

    pub(super) fn in_dialect(dialect: Dialect, option: &str, code: &str) -> CommandResult<Self> {
        limits::check(code).map_err(|excess| {
            CommandError::usage(format!("the expression of {option} has {excess}"))
                .hint(r#"write a long list as one string: '.msgId | IN("A B C" | splits(" "))'"#)
        })?;

        // The compiler is recursive, so it runs on a thread with a large stack.
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(COMPILER_STACK);
            let compiler = thread
                .spawn_scoped(scope, || Self::compile(dialect, option, code))
                .map_err(|error| CommandError::io(format!("compiling {option}"), &error))?;
            compiler.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Compiles `code` with jaq's library and the definitions in `additions.jq`. `option` names the
    /// source of the code in errors.
    fn compile(dialect: Dialect, option: &str, code: &str) -> CommandResult<Self> {
        let (example, own_definitions, parameters, call, seed) = match dialect {
            Dialect::Message => (r#".tag == "paid" and .body.amount > 100"#, "", vec![], MAIN, 0),
            Dialect::Generator(seed) => {
                (random::EXAMPLE, random::DEFINITIONS, vec!["$i"], "_main(.)", seed)
            }
        };
        let wrong = |problem: Option<String>| {
            CommandError::usage(format!("{option} `{code}` is no valid jq expression"))
                .because(problem.unwrap_or_default())
                .hint(format!("example: '{example}'"))
        };

        let arena = Arena::default();
        let parse_definitions =
            |code| load::parse(code, |parser| parser.defs()).expect("valid definitions");
        // The replacements come before the standard definitions, so that these use them.
        let definitions = (parse_definitions(RANGE).into_iter())
            .chain(jaq_core::defs())
            .chain(parse_definitions(NATIVE))
            .chain(parse_definitions(patterns::DEFINITIONS))
            .chain(parse_definitions(operators::DEFINITIONS))
            .chain(jaq_std::defs())
            .chain(jaq_json::defs())
            .chain(parse_definitions(include_str!("additions.jq")))
            .chain(parse_definitions(own_definitions));
        let mut definitions: Vec<Def<&str>> = definitions.collect();

        // The loader takes text, so the changed expression becomes a definition. If the code is
        // invalid, the loader gets it instead, and says why.
        let mut program = code;
        let term = load::parse(code, |parser| parser.term());
        let reads_only_body = term.as_ref().is_some_and(reads_only_body);
        if let Some(mut body) = term {
            operators::replace(&mut body);
            definitions.push(Def { name: MAIN, args: parameters, body });
            program = call;
        }
        let modules = Loader::new(definitions)
            .load(&arena, File { code: program, path: () })
            .map_err(|errors| wrong(errors.first().and_then(|(_, error)| syntax_problem(error))))?;

        let functions = jaq_core::funs().chain(jaq_std::funs()).chain(jaq_json::funs());
        let functions = functions
            .chain(own_functions())
            .chain(random::functions().into_iter().filter(|_| dialect != Dialect::Message));

        let compiled = Compiler::default().with_funs(functions).compile(modules);
        compiled
            .map(|filter| Self {
                option: option.to_owned(),
                filter,
                reads_only_body,
                max_time: MAX_TIME,
                random: RefCell::new(Xoshiro256PlusPlus::seed_from_u64(seed)),
            })
            .map_err(|errors| {
                let first = errors.first().and_then(|(_, undefined)| undefined.first());
                wrong(
                    first.map(|(name, kind)| format!("the {} `{name}` is unknown", kind.as_str())),
                )
            })
    }

    /// Returns the results for `input`. `amend` can change each before it is written.
    pub(super) fn results(
        &self,
        input: Val,
        strings: Strings,
        amend: &dyn Fn(Val) -> Val,
    ) -> Result<Results, Excess> {
        self.run(input, |values| {
            let mut results = Results::default();
            let mut free = MAX_MEMORY;
            for value in values {
                let text = value.and_then(|value| match value {
                    Val::TStr(text) if strings == Strings::Bare => Ok(text.to_vec()),
                    value => {
                        json_text(&amend(value), free).map(Into::into).map_err(|e| problem(&e))
                    }
                });
                let text = match text {
                    Ok(text) => text,
                    Err(problem) => return Results { problem: Some(problem), ..results },
                };
                free = free.saturating_sub(text.len() + size_of_val(&text));
                if free == 0 {
                    Excess::Memory.raise();
                }
                results.texts.push(text);
            }
            results
        })
    }

    /// Whether a result for `input` is neither false nor null. The inner error is one of jq.
    pub(super) fn holds(&self, input: Val) -> Result<Result<bool, String>, Excess> {
        self.run(input, |values| {
            let mut truths = values.map(|result| result.map(|value| value.as_bool()));
            truths.find(|truth| *truth != Ok(false)).unwrap_or(Ok(false))
        })
    }

    /// Passes the results for `input` to `take`, within the limits of one run.
    pub(super) fn run<T>(
        &self,
        input: Val,
        take: impl FnOnce(Values<'_>) -> T,
    ) -> Result<T, Excess> {
        Budget::spend(self.max_time, |budget| {
            let terms = Terms { table: &self.filter.lut, budget, random: &self.random };
            let context = Ctx::<Budgeted>::new(&terms, Vars::new([]));
            let mut values = self.filter.id.run((context, input)).map(|result| {
                result.map_err(|exception| match exception.get_err() {
                    Ok(error) => problem(&error),
                    Err(_) => "the expression has halted".to_owned(),
                })
            });
            take(&mut values)
        })
    }
}

/// The functions that the definitions and the replaced operators call.
fn own_functions() -> [native::Fun<Budgeted>; 7] {
    macro_rules! operator {
        ($name:literal, $function:path) => {
            native::run::<Budgeted>(($name, native::v(2), |(mut context, _)| {
                let right = context.pop_var();
                native::bome($function(context.pop_var(), right))
            }))
        };
    }
    [
        operator!("_times", operators::times),
        operator!("_quotient", operators::quotient),
        operator!("_remainder", operators::remainder),
        native::run::<Budgeted>(("_prepared", native::v(0), |(_, pattern)| {
            native::bome(Ok(patterns::prepared(pattern)))
        })),
        native::run::<Budgeted>(("_delete_paths", native::v(1), |(mut context, value)| {
            native::bome(without_paths(value, &context.pop_var()))
        })),
        native::run::<Budgeted>(("_json", native::v(0), |(_, value)| {
            native::bome(json_text(&value, MAX_MEMORY).map(Val::from))
        })),
        native::run::<Budgeted>(("_text", native::v(0), |(_, value)| match value {
            Val::TStr(_) => native::bome(Ok(value)),
            value => native::bome(json_text(&value, MAX_MEMORY).map(Val::from)),
        })),
    ]
}

/// Formats `error`, up to the character that reaches [`MAX_PROBLEM_LEN`].
fn problem(error: &dyn fmt::Display) -> String {
    struct Start(String);

    impl Write for Start {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let free = MAX_PROBLEM_LEN.saturating_sub(self.0.len());
            self.0.push_str(&part[..part.ceil_char_boundary(free)]);
            if self.0.len() < MAX_PROBLEM_LEN { Ok(()) } else { Err(fmt::Error) }
        }
    }

    let mut start = Start(String::new());
    // The only error is that the text is complete.
    let _ = write!(start, "{error}");
    start.0
}

fn syntax_problem(error: &load::Error<&str>) -> Option<String> {
    let (expected, found) = match error {
        load::Error::Io(_) => return Some("modules cannot be imported".to_owned()),
        load::Error::Lex(errors) => errors.first().map(|(what, at)| (what.as_str(), *at))?,
        load::Error::Parse(errors) => errors.first().map(|(what, at)| (what.as_str(), *at))?,
    };
    Some(match found {
        "" => format!("expected {expected} at the end"),
        found => format!("expected {expected} at `{found}`"),
    })
}

/// Parses JSON and keeps all digits of its numbers. Returns `None` for other bytes.
pub(super) fn json_value(bytes: &[u8]) -> Option<Val> {
    // jaq accepts more than JSON, and has no limit for nested values.
    serde_json::from_slice::<serde_json::Value>(bytes).ok()?;
    jaq_json::read::parse_single(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::{Duration, Excess, Expression, Strings, json_value};

    fn holds(code: &str, input: &str) -> Result<bool, String> {
        let expression = Expression::new("--where", code).map_err(|error| error.to_string())?;
        expression.holds(json_value(input.as_bytes()).expect("JSON")).expect("within the limits")
    }

    #[test]
    fn any_true_result_is_a_match() {
        assert_eq!(holds(r#".keys[] == "b""#, r#"{"keys":["a","b"]}"#), Ok(true));
        assert_eq!(holds(".missing", "{}"), Ok(false));
        assert_eq!(holds(".id == 9007199254740993", r#"{"id":9007199254740992}"#), Ok(false));
        assert!(holds(".a.b", r#"{"a":"text"}"#).is_err());
        assert_eq!(holds("halt", "1"), Err("the expression has halted".to_owned()));
    }

    #[test]
    fn daily_functions_have_the_results_of_jq() {
        for code in [
            r#"(["a\"b", 7, null, true, ""] | @csv) == "\"a\"\"b\",7,,true,\"\"""#,
            r#"(["a\tb\\", 7, null] | @tsv) == "a\\tb\\\\\t7\t""#,
            r#"[2, 3 | IN(1, 2)] == [true, false] and IN(1, 2; 2)"#,
            r#"([{id: 1}] | INDEX(.id)) == {"1": {id: 1}}"#,
            r#"(["a", null, 1] | join("-")) == "a--1""#,
            r#"["Zoë, 订单" | scan("\\w+"), scan("\\p{Han}+")] == ["Zoë", "订单", "订单"]"#,
            r#""Zoë 1" | test("^ZOË \\s \\d$"; "ix") and (test("^zo") | not)"#,
            r#"("a-é" | sub("(?<x>.)-(?<y>.)"; .y + .x)) == "éa""#,
            r#"["007", "1.5", "n/a", "", "1 200", 3 | tonumber?] == [7, 1.5, 3]"#,
        ] {
            assert_eq!(holds(code, "null"), Ok(true), "{code}");
        }
    }

    /// The results of `code` as lines of JSON, or its error.
    fn results(code: &str) -> Result<String, String> {
        let expression = Expression::new("--select", code).map_err(|error| error.to_string())?;
        let results = expression.results(Default::default(), Strings::Quoted, &|value| value);
        let results = results.expect("within the limits");
        results.problem.map_or(Ok(String::from_utf8(results.texts.join(&b' ')).unwrap()), Err)
    }

    #[test]
    fn results_have_the_text_that_jq_prints() {
        for (code, expected) in [
            (
                "[1, 2, 3, 4] | del(.[0, 1]), del(.[-1], .[0:2][1]), del(.[9])",
                "[3,4] [1,3] [1,2,3,4]",
            ),
            ("[1, 2, 3] | (.[0], .[1]) |= empty, .[] |= (., 0)", "[3] [1,2,3]"),
            ("{a: 1, b: 2, c: {d: 3}} | del(.a, .c.d, .x.y), del(.)", r#"{"b":2,"c":{}} null"#),
            (
                "{a: [{b: 1, c: 2}, 3]} | pick(.a[0].b), pick(.a[1])",
                r#"{"a":[{"b":1}]} {"a":[null,3]}"#,
            ),
            (r#"null | setpath(["a", 1]; 5)"#, r#"{"a":[null,5]}"#),
            (
                r#"1200 / 100 | ., tostring, "\(.)", ([.] | @csv, join(""))"#,
                r#"12 "12" "12" "12" "12""#,
            ),
            ("5.5 % 2, -5 % 3, [(1, 2) + (10, 20)], 1.50", "1 -2 [11,12,21,22] 1.50"),
            ("[nan, infinite]", "[null,1.7976931348623157e308]"),
            (
                r#"[{name: "a", Value: 1}, {key: "b", value: false}] | from_entries"#,
                r#"{"a":1,"b":false}"#,
            ),
            (
                r#""b ab" | scan("(a)?(b)"), capture("(?<x>z)?(b)")"#,
                r#"[null,"b"] ["a","b"] {"x":null}"#,
            ),
            (r#""(" | match("(\\()").captures[].name"#, "null"),
            ("nth(0, 2; 5, 6, 7), ({a: [1, [2]]} | flatten)", "5 7 [1,2]"),
        ] {
            assert_eq!(results(code).as_deref(), Ok(expected), "{code}");
        }
    }

    #[test]
    fn what_jq_refuses_is_an_error() {
        for code in ["1 / 0", "1 % 0.5", "{a: 1} | .a /= 0.0", "{(1): 2}", r#"[[1]] | join(",")"#] {
            assert!(results(code).is_err(), "{code}");
        }
    }

    #[test]
    fn an_error_ends_the_results() {
        let expression = Expression::new("--select", "1, repeat(error)").expect("valid");
        let results = expression.results(Default::default(), Strings::Quoted, &|value| value);
        let results = results.expect("an end");
        assert_eq!((results.texts.len(), results.problem.is_some()), (1, true));
    }

    #[test]
    fn endless_expressions_are_ended() {
        for code in ["def f: f; f", "last(range(infinite))", "try until(false; .) catch 1"] {
            let mut expression = Expression::new("--where", code).expect("valid");
            expression.max_time = Duration::from_millis(20);
            assert_eq!(expression.holds(Default::default()), Err(Excess::Time), "{code}");
        }
    }

    #[test]
    fn products_keep_their_results() {
        for code in [
            "[(1, 2) * (3, 4)] == [3, 6, 4, 8]",
            "2 + 3 * 4 * 5 - 1 == 61",
            r#""ab" * 2 == "abab" and 2 * "ab" == "abab""#,
            "({a: 2, b: 5} | .a *= .b) == {a: 10, b: 5}",
            "{a: {b: 1}} * {a: {c: 2}} == {a: {b: 1, c: 2}}",
            r#""\([4, 5, 6][1 * 2])" == "6""#,
        ] {
            assert_eq!(holds(code, "null"), Ok(true), "{code}");
        }
    }

    #[test]
    fn invalid_expressions_are_explained() {
        for (code, fault) in [(".a >", "at the end"), ("nothing(1)", "`nothing` is unknown")] {
            let error = holds(code, "1").unwrap_err();
            assert!(error.contains(fault), "{error}");
        }
    }

    #[test]
    fn only_json_is_a_value() {
        for text in ["1 # one", "NaN", "hello", &"[".repeat(100_000)] {
            assert!(json_value(text.as_bytes()).is_none());
        }
    }
}
