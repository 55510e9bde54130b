//! Counts values in buckets, as Prometheus shows them.

/// Maximum number of upper bounds of a histogram.
const MAX_BOUNDS: usize = 9;

/// The values since the start. The owner keeps the bounds, because there can be one histogram for each topic.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Histogram {
    /// For each bound, and then for the values above all bounds.
    counts: [u64; MAX_BOUNDS + 1],
    pub sum: f64,
}

impl Histogram {
    /// Counts `value` several `times`. `bounds` are ascending.
    pub fn add(&mut self, bounds: &[f64], value: f64, times: u64) {
        let at = bounds.iter().take(MAX_BOUNDS).take_while(|bound| **bound < value).count();
        self.counts[at] += times;
        self.sum += value * times as f64;
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Each bound with the number of values between the previous one and it. The last is infinite.
    pub fn buckets(&self, bounds: &[f64]) -> Vec<(f64, u64)> {
        bounds.iter().copied().take(MAX_BOUNDS).chain([f64::INFINITY]).zip(self.counts).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let mut histogram = Histogram::default();
        let bounds = [1.0, 10.0];
        for (value, times) in [(1.0, 2), (1.5, 1), (11.0, 3)] {
            histogram.add(&bounds, value, times);
        }
        assert_eq!(histogram.buckets(&bounds), [(1.0, 2), (10.0, 1), (f64::INFINITY, 3)]);
        assert_eq!((histogram.count(), histogram.sum), (6, 36.5));
    }
}
