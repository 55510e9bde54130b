//! Findings about two brokers and their witness.

use super::*;

#[test]
fn a_pair_that_lacks_something() {
    for (key, value, code, severity) in [
        ("pairAlone", "serves", "pair-alone", Error),
        ("pairWitnessMissing", "true", "pair-no-witness", Warning),
        ("pairSharedMachine", "10.0.0.1", "pair-shares-machine", Warning),
        ("pairOtherControllers", "d:9878", "pair-controllers-differ", Warning),
    ] {
        let mut facts = healthy();
        figure(&mut facts, 0, "pairWitness", "c:9878");
        figure(&mut facts, 0, key, value);
        finds(&facts, code, severity, "a");
    }
}
