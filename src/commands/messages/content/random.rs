//! Defines the functions that only the expression of `rmq produce --generate` has.

use jaq_core::native;
use jaq_json::{Error, Val};
use rand::RngExt;

use super::budget::Budgeted;

pub(super) const EXAMPLE: &str = r#"{id: $i, country: one_of("DE", "CN")}"#;

/// The functions that are written in jq.
pub(super) const DEFINITIONS: &str = r#"
    def one_of(choices): _choice([choices]);
    def now_ms: now * 1000 | floor;
    def random_time($from; $to): random($from | fromdate | ceil; $to | fromdate | floor) | todate;
"#;

/// The native functions. The last argument of each is the first on the stack of variables.
pub(super) fn functions() -> [native::Fun<Budgeted>; 4] {
    [
        native::run::<Budgeted>(("random", native::v(0), |(context, _)| {
            native::bome(Ok(context.data().random.borrow_mut().random::<f64>().into()))
        })),
        native::run::<Budgeted>(("random", native::v(2), |(mut context, _)| {
            let max = context.pop_var();
            let min = context.pop_var();
            native::bome(integer(&mut *context.data().random.borrow_mut(), &min, &max))
        })),
        native::run::<Budgeted>(("_choice", native::v(1), |(mut context, _)| {
            let choices = context.pop_var();
            native::bome(choice(&mut *context.data().random.borrow_mut(), &choices))
        })),
        native::run::<Budgeted>(("uuid", native::v(0), |(context, _)| {
            native::bome(Ok(uuid(&mut *context.data().random.borrow_mut()).into()))
        })),
    ]
}

fn integer(random: &mut impl RngExt, min: &Val, max: &Val) -> Result<Val, Error> {
    use jaq_std::ValT;
    match min.as_isize().zip(max.as_isize()) {
        Some((min, max)) if min <= max => {
            Ok((random.random_range(min as i64..=max as i64) as isize).into())
        }
        _ => Err(Error::str("random(MIN; MAX) needs two integers, the smaller one first")),
    }
}

/// One of the items of `choices`, or of its only item if that is an array.
fn choice(random: &mut impl RngExt, choices: &Val) -> Result<Val, Error> {
    let items = match choices {
        Val::Arr(items) => match &items[..] {
            [Val::Arr(inner)] => &inner[..],
            items => items,
        },
        _ => &[],
    };
    if items.is_empty() {
        return Err(Error::str("one_of has nothing to choose from"));
    }
    Ok(items[random.random_range(0..items.len())].clone())
}

/// A UUID of version 4.
fn uuid(random: &mut impl RngExt) -> String {
    let mut bytes: [u8; 16] = random.random();
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let mut text = hex::encode(bytes);
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}
