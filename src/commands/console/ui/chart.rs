//! Draws the history as SVG: charts with axes, and sparklines. The script of the page adds the values
//! under the pointer.

use maud::{Markup, html};
use serde_json::json;

use super::numbers::{DASH, decimal};
use super::parts::{Tone, card, empty};
use crate::data::history::{History, Line, PERIOD_S};
use crate::data::sources::BROKERS;
use crate::scene::Scene;
use rmq_util::clock::TimestampMs;

const MINUTE: i64 = 60_000;

/// A period that a chart can show.
#[derive(Clone, Copy)]
struct TimeRange {
    /// Value of `range` in the address.
    id: &'static str,
    name: &'static str,
    length_ms: i64,
    /// Distance between the labels of the time axis.
    step_ms: i64,
}

const RANGES: [TimeRange; 3] = [
    TimeRange { id: "15m", name: "Last 15 min", length_ms: 15 * MINUTE, step_ms: 3 * MINUTE },
    TimeRange { id: "1h", name: "Last hour", length_ms: 60 * MINUTE, step_ms: 15 * MINUTE },
    TimeRange { id: "6h", name: "Last 6 hours", length_ms: 360 * MINUTE, step_ms: 60 * MINUTE },
];

/// A line has a gap where samples are further apart, because the console or the brokers did not run.
const GAP_MS: i64 = 4 * 1000 * PERIOD_S as i64;
/// Samples in a sparkline.
const SPARK_SAMPLES: i64 = 30;

/// A card with a chart. Each entry of `lines` is a label and the name of its line in the history.
pub fn chart(s: &Scene, heading: &str, unit: &str, lines: &[(&str, &str)]) -> Markup {
    // The axis moves in whole minutes, so that the page does not change with each drawing.
    let to = (TimestampMs::now().0 / MINUTE + 1) * MINUTE;
    let since = |name, length: i64| s.history().map(|h| h.since(name, TimestampMs(to - length)));

    // By default, show the last hour if the history is older than 30 minutes, and else 15 minutes.
    let [quarter, hour, _] = RANGES;
    let first = since("in", hour.length_ms).and_then(|line| line.first().map(|(time, _)| time.0));
    let has_long_history = first.is_some_and(|first| to - first > 2 * quarter.length_ms);
    let default = if has_long_history { hour } else { quarter };
    let TimeRange { id: chosen, length_ms: length, step_ms: step, .. } =
        RANGES.into_iter().find(|range| range.id == s.get("range")).unwrap_or(default);

    let lines: Vec<(&str, Line)> =
        lines.iter().map(|(name, line)| (*name, since(line, length).unwrap_or_default())).collect();
    let ranges = html! {
        div.segments {
            @for TimeRange { id, name, .. } in RANGES {
                a href=(s.with(&[("range", id)])) aria-current=[(id == chosen).then_some("true")] { (s.say(name)) }
            }
        }
    };
    let content = if lines.iter().any(|(_, line)| line.len() > 1) {
        plot(s, &lines, unit, to - length, to, step)
    } else {
        empty(s.say("No figures yet"), s.say("The console records them every 30 seconds."))
    };
    let is_interrupted = s.history().is_some() && !has_all_masters(s);
    let notice = s.say("A master does not answer. The chart has a gap until it is back.");
    card(heading, ranges, html! { @if is_interrupted { p.notice.warning { (notice) } } (content) })
}

fn has_all_masters(s: &Scene) -> bool {
    let nodes = s.load(BROKERS);
    let has_master = |name| {
        nodes
            .rows()
            .iter()
            .any(|row| row.broker_name == name && row.broker_id == 0 && row.load.is_some())
    };
    let vanished = s.viewer.cluster.monitor.vanished().into_iter().map(|absent| absent.name);
    nodes.rows().iter().map(|row| row.broker_name.clone()).chain(vanished).all(has_master)
}

/// Draws `lines` with their legend and axes. `from` and `to` are the ends of the time axis, and
/// `step` is the distance between its labels, all in milliseconds.
fn plot(s: &Scene, lines: &[(&str, Line)], unit: &str, from: i64, to: i64, step: i64) -> Markup {
    let highest = |line: &Line| line.iter().map(|point| f64::from(point.1)).fold(0.0, f64::max);
    let (tick, ticks) = scale(lines.iter().map(|(_, line)| highest(line)).fold(0.0, f64::max));
    let newest = s.history().and_then(History::last_sampled).filter(|_| has_all_masters(s));
    let now = |line: &Line| {
        let point = line.last().filter(|(time, _)| Some(*time) == newest);
        point.map_or(DASH.to_owned(), |point| decimal(point.1.into()))
    };
    let summary = lines.iter().map(|(name, line)| {
        s.fill("{0}: now {1}, highest {2}", &[name, &now(line), &decimal(highest(line))])
    });

    // The script of the page shows these points under the pointer: seconds since `from`, and the
    // value.
    let rounded = |(time, value): &(TimestampMs, f32)| {
        json!([time.since(TimestampMs(from)) / 1000, (f64::from(*value) * 10.0).round() / 10.0])
    };
    let points: Vec<Vec<_>> =
        lines.iter().map(|(_, line)| line.iter().map(rounded).collect()).collect();

    html! {
        figure.chart data-from=(from) data-to=(to) data-points=(json!(points)) {
            figcaption {
                span.dim { (unit) }
                @for (at, (name, line)) in lines.iter().enumerate() {
                    span class={ "legend line" (at) } data-name=(name) { (name) " " strong { (now(line)) } }
                }
            }
            svg role="img" aria-label=(summary.collect::<Vec<_>>().join("; ")) {
                @for at in 0..=ticks {
                    @let y = format!("{}%", 100 - at * 100 / ticks);
                    line x2="100%" y1=(y) y2=(y) {}
                    text x="-8" y=(y) dy="4" text-anchor="end" { (decimal(tick * f64::from(at))) }
                }
                // The labels are in UTC. The script of the page rewrites them from `data-time`.
                @for time in (from / step + 1..=(to - step / 4) / step).map(|number| number * step) {
                    text x=(format!("{:.1}%", (time - from) as f64 * 100.0 / (to - from) as f64)) y="100%" dy="18"
                        text-anchor="middle" data-time=(time) {
                        (format!("{:02}:{:02}", time / MINUTE / 60 % 24, time / MINUTE % 60))
                    }
                }
                svg viewBox="0 0 1000 100" preserveAspectRatio="none" {
                    @for (at, (_, line)) in lines.iter().enumerate() {
                        path class={ "line" (at) } d=(path(line, from, to, tick * f64::from(ticks))) {}
                    }
                }
            }
        }
    }
}

/// A round distance between the lines of the grid, and the number of them that covers `highest`.
fn scale(highest: f64) -> (f64, u32) {
    let rough = (highest / 4.0).max(1.0);
    let power = 10_f64.powf(rough.log10().floor());
    let tick =
        [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= rough).unwrap_or(10.0) * power;
    (tick, ((highest / tick).ceil() as u32).clamp(1, 4))
}

/// The outline of `line` in a box of 1000 by 100 units.
fn path(line: &Line, from: i64, to: i64, top: f64) -> String {
    let mut before = None;
    let step = |(time, value): &(TimestampMs, f32)| {
        let is_joined = before.replace(*time).is_some_and(|before| time.since(before) < GAP_MS);
        let x = time.0.saturating_sub(from) as f64 * 1000.0 / (to - from).max(1) as f64;
        let y = 100.0 * (1.0 - f64::from(*value) / top);
        format!("{}{x:.0} {y:.1}", if is_joined { 'L' } else { 'M' })
    };
    line.iter().map(step).collect()
}

/// The last minutes of the line `name`, without axes. Values far below `lowest_top` look flat.
pub fn sparkline(s: &Scene, name: &str, lowest_top: f64, tone: Tone) -> Markup {
    let from = TimestampMs(TimestampMs::now().0 - SPARK_SAMPLES * 1000 * PERIOD_S as i64);
    let line = s.history().map(|history| history.since(name, from)).unwrap_or_default();
    let [first, .., last] = line.as_slice() else { return html! { span.dim { (DASH) } } };
    let top = line.iter().map(|point| f64::from(point.1)).fold(lowest_top.max(1.0), f64::max);
    let label = s.fill("From {0} to {1}", &[&decimal(first.1.into()), &decimal(last.1.into())]);
    html! {
        svg class={ "spark " (tone.class()) } viewBox="0 0 1000 100" preserveAspectRatio="none" role="img" aria-label=(label) {
            path d=(path(&line, first.0.0, last.0.0, top)) {}
        }
    }
}

/// A bar whose length is the share of `value` in `most`.
pub fn bar(value: i64, most: i64, tone: Tone) -> Markup {
    let share = (value as f64 * 100.0 / most.max(1) as f64).clamp(0.0, 100.0);
    html! {
        svg class={ "meter " (tone.class()) } aria-hidden="true" { rect width=(format!("{share:.1}%")) height="100%" rx="3" {} }
    }
}

#[cfg(test)]
mod tests {
    use super::{TimestampMs, path, scale};

    #[test]
    fn axes_have_round_steps_and_lines_have_gaps() {
        assert_eq!(
            [0.0, 3.2, 17.0, 2310.0].map(scale),
            [(1.0, 1), (1.0, 4), (5.0, 4), (1000.0, 3)]
        );
        let line = [(0, 0.0), (30_000, 5.0), (300_000, 10.0)].map(|(t, f)| (TimestampMs(t), f));
        assert_eq!(path(&line.to_vec(), 0, 300_000, 10.0), "M0 100.0L100 50.0M1000 0.0");
    }
}
