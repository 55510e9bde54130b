//! Asks each fact of the [`Truth`] with all commands that show it.

use std::collections::BTreeMap;

use serde_json::Value;

use super::truth::{Group, Queue, Truth};
use crate::outcomes::cluster::{RelayedCluster, Setup};
use crate::outcomes::findings::Verdict;
use crate::outcomes::irregularity::Irregularity::Namespace;
use crate::outcomes::running::Ending;

/// Sorted sentences, such as `readers 150`.
type Facts = Vec<String>;

pub struct Question {
    pub line: String,
    /// Extracts the facts from the output.
    read: Box<dyn Fn(&Ending) -> Facts>,
    expected: Facts,
    /// The answer without closed queues, which is right together with a warning.
    without_closed: Option<Facts>,
    /// Texts that the command must print on standard error.
    warnings: Vec<String>,
}

impl Question {
    fn new(line: String, read: impl Fn(&Ending) -> Facts + 'static, expected: Facts) -> Self {
        Self { line, read: Box::new(read), expected, without_closed: None, warnings: Vec::new() }
    }

    /// A question whose facts are read from the output of `-o json`.
    fn json(line: String, read: impl Fn(&Value) -> Facts + 'static, expected: Facts) -> Self {
        let parsed = move |ending: &Ending| read(&serde_json::from_str(&ending.stdout).unwrap());
        Self::new(format!("{line} -o json"), parsed, expected)
    }

    pub fn check(&self, cluster: &mut RelayedCluster) -> Verdict {
        let ending = cluster.run(&self.line);
        if ending.code == Some(3) {
            return Err(format!("reported as not found: {ending}"));
        }
        let names_closed = ending.code == Some(4) && ending.stderr.contains("closed for reading");
        if !ending.is_success() && !names_closed {
            return Err(format!("needless failure: {ending}"));
        }
        if let Some(text) = self.warnings.iter().find(|text| !ending.stderr.contains(*text)) {
            return Err(format!("no warning with `{text}`: {ending}"));
        }

        let found = sorted((self.read)(&ending));
        let expected = sorted(self.expected.clone());
        let lacks_only_closed =
            self.without_closed.clone().is_some_and(|open| sorted(open) == found);
        if found == expected || (lacks_only_closed && names_closed) {
            return Ok(());
        }
        let missing = expected.iter().find(|fact| !found.contains(fact));
        let wrong = found.iter().find(|fact| !expected.contains(fact));
        Err(format!(
            "false success: {} of {} facts, missing {missing:?}, wrong {wrong:?}; {ending}",
            found.len(),
            expected.len()
        ))
    }
}

pub fn all(truth: &Truth, setup: &Setup) -> Vec<Question> {
    let mut questions = messages(truth, setup);
    questions.extend(single_messages(truth));
    questions.extend(counts(truth));
    questions.extend(lists_of_groups(truth));
    questions.extend(lags_of_all_groups(truth));
    for (name, group) in &truth.groups {
        questions.extend(one_group(truth, name, group));
    }
    questions.extend(backups(truth));
    questions
}

fn messages(truth: &Truth, setup: &Setup) -> Vec<Question> {
    let topic = &truth.topic;
    let reading = |line: String, group: &Group| {
        let bodies = |is_wanted: fn(&Queue) -> bool| {
            let queues = truth.queues.iter().filter(|queue| is_wanted(queue));
            queues.flat_map(|queue| group.unread(queue).map(|offset| queue.body(offset))).collect()
        };
        let read = |output: &Value| {
            let messages = output.get("messages").unwrap_or(output);
            columns(messages, &["body"])
        };
        let without_closed = Some(bodies(|queue| queue.is_readable));
        Question { without_closed, ..Question::json(line, read, bodies(|_| true)) }
    };

    let mut lines = vec![
        format!("consume {topic} --exit-at-end"),
        "consume *Events --exit-at-end --tag tag".to_owned(),
        format!("consume {topic} --tail 500"),
        format!("message list {topic} --count 500"),
        format!("message browse {topic} --count 500"),
    ];
    if setup.has(Namespace) {
        lines.push("consume Events --namespace shop --exit-at-end".to_owned());
    }
    let mut questions =
        Vec::from_iter(lines.into_iter().map(|line| reading(line, &Group::default())));
    let readers = truth.group("readers");
    let line = format!("consume {topic} --group {readers} --exit-at-end --no-commit");
    questions.push(reading(line, &truth.groups[&readers]));
    questions
}

/// Looks up a message in the last queue of `broker-b`, which most irregularities affect.
fn single_messages(truth: &Truth) -> Vec<Question> {
    let topic = &truth.topic;
    let queue = truth.queues.last().unwrap();
    let body = queue.body(30);
    let mut lines = vec![
        format!("message by-key {topic} {body}"),
        format!("message get #{body} -t {topic}"),
        format!("find {body}"),
    ];
    // Brokers refuse to read a closed queue by offset.
    if queue.is_readable {
        lines.push(format!("message by-offset {topic} broker-b {} 30", queue.id));
    }
    let question = |line| {
        let wanted = body.clone();
        let read = move |ending: &Ending| vec![ending.stdout.contains(&wanted).to_string()];
        Question::new(format!("{line} -o json"), read, vec![true.to_string()])
    };
    lines.into_iter().map(question).collect()
}

fn counts(truth: &Truth) -> Vec<Question> {
    let topic = truth.topic.clone();
    let ends = truth.queues.iter().map(|Queue { broker, id, offsets, .. }| {
        format!("{broker} {id} {} {}", offsets.start, offsets.end)
    });
    let total: usize = truth.queues.iter().map(|queue| queue.offsets.clone().count()).sum();
    vec![
        Question::json(
            format!("topic status {topic}"),
            |rows| columns(rows, &["brokerName", "queueId", "minOffset", "maxOffset"]),
            ends.collect(),
        ),
        Question::json(
            format!("topic describe {topic}"),
            |output| vec![sum(&output["brokers"], "messages").to_string()],
            vec![total.to_string()],
        ),
        Question::json(
            "topic list --usage".to_owned(),
            move |rows| columns(&of_topic(rows, &topic), &["messages", "groups"]),
            vec![format!("{total} {}", truth.groups.len())],
        ),
    ]
}

fn lists_of_groups(truth: &Truth) -> Vec<Question> {
    let topic = truth.topic.clone();
    let names = Vec::from_iter(truth.groups.keys().cloned());
    let states = truth.groups.iter().map(|(name, group)| format!("{name} {}", group.is_paused));
    let states = Vec::from_iter(states);
    vec![
        Question::json(
            "group list".into(),
            |rows| columns(rows, &["group", "paused"]),
            states.clone(),
        ),
        Question::json("group lag".into(), |rows| columns(rows, &["group", "paused"]), states),
        Question::json(
            format!("topic describe {topic}"),
            |all| texts(&all["groups"]),
            names.clone(),
        ),
        Question::json(
            "topic list --groups".into(),
            move |rows| texts(&of_topic(rows, &topic)[0]["groups"]),
            names.clone(),
        ),
        Question::json(
            "export metadata".into(),
            |all| all["subscriptionGroupTable"].as_object().unwrap().keys().cloned().collect(),
            names,
        ),
    ]
}

fn lags_of_all_groups(truth: &Truth) -> Vec<Question> {
    let lags = truth.groups.iter().map(|(name, group)| format!("{name} {}", truth.lag(group)));
    let lags = Vec::from_iter(lags);
    let topic = truth.topic.clone();
    let sums = |rows: &Value| {
        let mut sums = BTreeMap::<String, i64>::new();
        for row in rows.as_array().unwrap() {
            *sums.entry(text(&row["group"])).or_default() += row["lag"].as_i64().unwrap();
        }
        sums.iter().map(|(group, lag)| format!("{group} {lag}")).collect()
    };
    vec![
        Question::json(
            "group list".into(),
            |rows| columns(rows, &["group", "diffTotal"]),
            lags.clone(),
        ),
        Question::json(
            "group lag".into(),
            |rows| columns(rows, &["group", "diffTotal"]),
            lags.clone(),
        ),
        Question::json("broker consume-stats".into(), sums, lags.clone()),
        Question::json(
            format!("stats {topic}"),
            |rows| columns(rows, &["group", "behind"]),
            lags.clone(),
        ),
        Question::json(
            "stats".into(),
            move |rows| columns(&of_topic(rows, &topic), &["group", "behind"]),
            lags,
        ),
    ]
}

fn one_group(truth: &Truth, name: &str, group: &Group) -> Vec<Question> {
    let lag = truth.lag(group);
    let state = vec![format!("{lag} {}", group.is_paused)];
    let total =
        |rows: &Value| columns(&vec![rows[0]["total"].clone()].into(), &["diffTotal", "paused"]);
    let mut questions = vec![
        Question::json(
            format!("group progress {name}"),
            |rows| vec![sum(rows, "diff").to_string()],
            vec![lag.to_string()],
        ),
        Question::json(
            format!("offset show {name}"),
            |rows| vec![sum(rows, "lag").to_string()],
            vec![lag.to_string()],
        ),
    ];
    if group.is_paused {
        questions.iter_mut().for_each(|question| question.warnings.push("paused".to_owned()));
    }
    questions.extend([
        Question::json(
            format!("group lag {name}"),
            |rows| columns(rows, &["diffTotal", "paused"]),
            state.clone(),
        ),
        Question::json(format!("group describe {name}"), total, state),
    ]);
    questions
}

fn backups(truth: &Truth) -> Vec<Question> {
    let topic = truth.topic.clone();
    let total: usize = truth.queues.iter().map(|queue| queue.offsets.clone().count()).sum();
    let mut facts = Vec::from_iter(truth.groups.keys().cloned());
    facts.push(total.to_string());
    let read = move |summary: &Value| {
        let own = &of_topic(&summary["topics"], &topic)[0];
        [texts(&own["groups"]), vec![text(&own["messages"])]].concat()
    };
    let mut questions = vec![
        Question::json("backup create all.rmq".into(), read, facts),
        Question::new("compare all.rmq --full".into(), |_| Facts::new(), Facts::new()),
    ];
    for question in &mut questions {
        question.warnings.extend(truth.deleted_group.clone());
    }
    questions
}

/// For each of `rows`, the values of `keys`, separated by blanks.
fn columns(rows: &Value, keys: &[&str]) -> Facts {
    let fact = |row: &Value| Vec::from_iter(keys.iter().map(|key| text(&row[key]))).join(" ");
    rows.as_array().unwrap().iter().map(fact).collect()
}

fn of_topic(rows: &Value, topic: &str) -> Value {
    rows.as_array().unwrap().iter().filter(|row| row["topic"] == topic).cloned().collect()
}

pub fn sum(rows: &Value, key: &str) -> i64 {
    rows.as_array().unwrap().iter().filter_map(|row| row[key].as_i64()).sum()
}

fn texts(list: &Value) -> Facts {
    list.as_array().into_iter().flatten().map(text).collect()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn sorted(mut facts: Facts) -> Facts {
    facts.sort();
    facts
}
