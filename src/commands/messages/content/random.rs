//! Defines the functions that only the expression of `rmq produce --generate` has.

use jaq_core::native;
use jaq_json::{Error, Val};
use rand::RngExt;

use super::budget::Budgeted;

pub(super) const EXAMPLE: &str = r#"{id: $i, country: one_of("DE", "CN")}"#;

/// The functions that only a generator has.
pub(super) const DEFINITIONS: &str = r#"
    def random: _fraction;
    def random($min; $max): [$min, $max] | _integer;
    def one_of(choices): [choices] | _choice;
    def uuid: _uuid;
    def now_ms: now * 1000 | floor;
    def random_time($from; $to): random($from | fromdate | ceil; $to | fromdate | floor) | todate;
"#;

/// The native parts of [`DEFINITIONS`].
pub(super) fn functions() -> [native::Fun<Budgeted>; 4] {
    macro_rules! random {
        ($name:literal, $function:expr) => {
            native::run::<Budgeted>(($name, native::v(0), |(context, input)| {
                native::bome($function(&mut *context.data().random.borrow_mut(), input))
            }))
        };
    }
    [
        random!("_fraction", fraction),
        random!("_integer", integer),
        random!("_choice", choice),
        random!("_uuid", uuid),
    ]
}

fn fraction(random: &mut impl RngExt, _: Val) -> Result<Val, Error> {
    Ok(random.random::<f64>().into())
}

fn integer(random: &mut impl RngExt, bounds: Val) -> Result<Val, Error> {
    use jaq_std::ValT;
    if let Val::Arr(bounds) = &bounds
        && let [min, max] = &bounds[..]
        && let Some((min, max)) = min.as_isize().zip(max.as_isize())
        && min <= max
    {
        return Ok((random.random_range(min as i64..=max as i64) as isize).into());
    }
    Err(Error::str("random(MIN; MAX) needs two integers, the smaller one first"))
}

/// One of the items of `choices`, or of its only item if that is an array.
fn choice(random: &mut impl RngExt, choices: Val) -> Result<Val, Error> {
    let items = match &choices {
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
fn uuid(random: &mut impl RngExt, _: Val) -> Result<Val, Error> {
    let mut bytes: [u8; 16] = random.random();
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let mut text = hex::encode(bytes);
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    Ok(text.into())
}
