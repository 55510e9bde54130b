//! What a lite group may receive, must receive, and must find in its ledger.

use std::collections::BTreeMap;

use crate::broker::lite::client::Delivery;
use crate::broker::model::Finding;

/// Milliseconds after its last message at which a name may expire.
pub const EXPIRY_MS: i64 = 600_000;

#[derive(Clone, Debug, Default)]
struct Sent {
    number: usize,
    /// Cleaning, a purge or the expiry may have taken it.
    may_be_gone: bool,
    was_acknowledged: bool,
    deliveries: i32,
}

#[derive(Debug, Default)]
struct Name {
    messages: Vec<Sent>,
    /// Index of the first message that is not finished.
    next: usize,
    /// Whether the next delivery may begin before `next`, and have any number of attempts.
    may_repeat: bool,
    /// Indexes of the delivered messages, each with whether it is acknowledged.
    open: BTreeMap<usize, bool>,
    last_sent: i64,
}

#[derive(Debug, Default)]
pub struct Expected {
    names: BTreeMap<&'static str, Name>,
    count: usize,
    /// Whether the ledger may count messages that the group had finished, or count some twice.
    may_overcount: bool,
}

pub fn body_of(number: usize) -> String {
    format!("{number:04} ").repeat(60)
}

fn number_of(delivery: &Delivery) -> usize {
    delivery.body[..4].parse().unwrap()
}

impl Expected {
    /// Returns the body of the next message.
    pub fn send(&mut self, name: &'static str, now: i64) -> String {
        let own = self.names.entry(name).or_default();
        own.messages.push(Sent { number: self.count, ..Sent::default() });
        own.last_sent = now;
        self.count += 1;
        body_of(self.count - 1)
    }

    pub fn must_deliver(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|own| {
            own.open.is_empty() && own.messages[own.next..].iter().any(|sent| !sent.may_be_gone)
        })
    }

    /// Checks the messages of one name in one answer.
    pub fn receive(&mut self, batch: &[Delivery]) -> Result<(), Finding> {
        let name = &*batch[0].name;
        let own = self.names.get_mut(name).ok_or("a message of an unknown name")?;
        if !own.open.is_empty() {
            return Err(format!("{name} is delivered while {:?} are open", own.open));
        }
        let may_repeat = own.may_repeat;
        let mut next = own.next;
        for (position, delivery) in batch.iter().enumerate() {
            let number = number_of(delivery);
            let index = own.messages.iter().position(|sent| sent.number == number);
            let index = index.ok_or_else(|| format!("{number} is no message of {name}"))?;
            if index < next && !(may_repeat && position == 0) {
                return Err(format!("{name} repeats {number}: {own:?}"));
            }
            if let Some(skipped) =
                own.messages[next.min(index)..index].iter().find(|sent| !sent.may_be_gone)
            {
                return Err(format!("{name} skips {} for {number}", skipped.number));
            }
            let sent = &mut own.messages[index];
            // Later messages of a batch can count from the start again.
            if delivery.attempt != sent.deliveries + 1
                && position == 0
                && !may_repeat
                && sent.deliveries >= 0
            {
                return Err(format!("{number} has the attempt {}: {own:?}", delivery.attempt));
            }
            sent.deliveries = delivery.attempt;
            own.open.insert(index, false);
            next = index + 1;
        }
        own.next = *own.open.first_key_value().unwrap().0;
        own.messages[next..].iter_mut().for_each(|sent| sent.deliveries = -1);
        Ok(())
    }

    fn find(&mut self, delivery: &Delivery) -> (&mut Name, usize) {
        let own = self.names.get_mut(&*delivery.name).unwrap();
        let index =
            own.messages.iter().position(|sent| sent.number == number_of(delivery)).unwrap();
        (own, index)
    }

    /// An acknowledgement finishes a message only together with all earlier ones.
    pub fn acknowledge(&mut self, delivery: &Delivery) {
        let (own, index) = self.find(delivery);
        own.messages[index].was_acknowledged = true;
        own.open.insert(index, true);
        while let Some(first) = own.open.first_entry().filter(|first| *first.get()) {
            own.next = first.remove_entry().0 + 1;
        }
    }

    /// All invisible times have ended at `now`.
    pub fn pass_time(&mut self, now: i64) {
        for own in self.names.values_mut() {
            self.may_overcount |= own.open.values().any(|is_acknowledged| *is_acknowledged);
            // A message that was delivered less often than the first one counts from the start again.
            let mut open = std::mem::take(&mut own.open).into_keys();
            let of_first = open.next().map(|first| own.messages[first].deliveries);
            for index in open {
                let sent = &mut own.messages[index];
                if Some(sent.deliveries) != of_first {
                    sent.deliveries = 0;
                }
            }
            if now - own.last_sent > EXPIRY_MS {
                own.messages.iter_mut().for_each(|sent| sent.may_be_gone = true);
            }
        }
    }

    /// The group returns to the first message of a name.
    pub fn rewind(&mut self, name: &str) {
        if let Some(own) = self.names.get_mut(name) {
            own.next = 0;
            own.open.clear();
            own.messages.iter_mut().for_each(|sent| sent.deliveries = -1);
            self.may_overcount = true;
        }
    }

    /// Any message for which `is_taken` holds may be gone.
    pub fn take(&mut self, is_taken: impl Fn(usize) -> bool) {
        let all = self.names.values_mut().flat_map(|own| &mut own.messages);
        all.for_each(|sent| sent.may_be_gone |= is_taken(sent.number));
    }

    /// The broker may have lost progress. All handles have expired.
    pub fn forget_progress(&mut self) {
        self.may_overcount = true;
        for own in self.names.values_mut() {
            own.may_repeat = true;
        }
    }

    /// Compares the number of lost messages in the ledger, after the group has consumed all.
    pub fn check_ledger(&self, counted: i64) -> Result<(), Finding> {
        let all = self.names.values().flat_map(|own| &own.messages);
        let missed =
            Vec::from_iter(all.filter(|sent| !sent.was_acknowledged).map(|sent| sent.number));
        let is_right =
            counted == missed.len() as i64 || (self.may_overcount && counted > missed.len() as i64);
        if is_right {
            Ok(())
        } else {
            Err(format!("the ledger has {counted} for the lost messages {missed:?}"))
        }
    }
}
