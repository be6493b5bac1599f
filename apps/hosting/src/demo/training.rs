//! The demo's workload, which fine-tunes one party's model on another party's patient data.
//!
//! The model is a logistic regression, trained by gradient descent on synthetic patients.

use std::fmt::Write as _;

use tasks::error::{Result, TaskError};

/// Mean and standard deviation of heart rate, respiration and temperature.
const FEATURE_STATISTICS: [(f64, f64); 3] = [(85.0, 20.0), (18.0, 5.0), (37.2, 0.9)];

const PATIENTS: u32 = 240;

/// Size of the training set; the other patients are the test set.
const TRAINING_SET: usize = 160;

const ROUNDS: usize = 400;

const LEARNING_RATE: f64 = 0.5;

/// The model owner's CSV file: a model that was trained elsewhere and performs poorly on this data.
pub(super) const BASE_MODEL: &str = "heart_rate,respiration,temperature,bias\n1.4,0.2,0.3,-1.2\n";

#[derive(Debug, Clone, PartialEq)]
struct Patient {
    /// The normalised features, followed by a constant 1 for the bias.
    inputs: [f64; 4],
    sepsis: bool,
}

/// One weight per feature, then the bias.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Model([f64; 4]);

/// A model's performance on the test set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ModelMetrics {
    /// True positives.
    pub(super) found: usize,
    /// Total number of sepsis cases.
    pub(super) cases: usize,
    /// False positives.
    pub(super) false_alarms: usize,
}

#[derive(Debug)]
pub(super) struct TrainingOutcome {
    pub(super) patients: usize,
    pub(super) before: ModelMetrics,
    pub(super) after: ModelMetrics,
    /// The weight differences from the base model. This is the clean room's only output.
    pub(super) adapter: Model,
}

/// Generates the hospital's CSV file of synthetic vital signs.
pub(super) fn vitals() -> String {
    let mut text = String::from("patient,heart_rate,respiration,temperature,sepsis\n");
    let mut random = Random(7);
    for patient in 1..=PATIENTS {
        let sepsis = random.next() < 0.3;
        let (heart, breath, heat) = if sepsis { (100.0, 21.5, 37.9) } else { (80.0, 16.0, 36.9) };
        let heart = random.normal(heart, 14.0);
        let breath = random.normal(breath, 3.5);
        let heat = random.normal(heat, 0.6);
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{patient},{heart:.0},{breath:.0},{heat:.1},{}", u8::from(sepsis));
    }
    text
}

/// Fine-tunes the base model, and evaluates it before and after training.
pub(super) fn train(vitals: &str, model: &str) -> Result<TrainingOutcome> {
    let patients: Vec<Patient> = rows::<5>(vitals)?.into_iter().map(Patient::from).collect();
    let base = rows(model)?.pop().map(Model).ok_or_else(|| malformed("the model is missing"))?;
    let (known, new) = patients.split_at(TRAINING_SET.min(patients.len()));
    let tuned = (0..ROUNDS).fold(base.clone(), |model, _| model.step(known));
    let mut adapter = tuned.clone();
    for (weight, base) in adapter.0.iter_mut().zip(base.0) {
        *weight -= base;
    }
    Ok(TrainingOutcome { patients: patients.len(), before: base.measure(new), after: tuned.measure(new), adapter })
}

impl Model {
    /// Formats the weights as CSV, rounded to three decimal places.
    pub(super) fn to_csv(&self) -> String {
        let weights = self.0.map(|weight| ((weight * 1000.0).round() / 1000.0).to_string());
        format!("heart_rate,respiration,temperature,bias\n{}\n", weights.join(","))
    }

    /// The predicted probability of sepsis.
    fn risk(&self, patient: &Patient) -> f64 {
        let products = self.0.iter().zip(patient.inputs).map(|(weight, input)| weight * input);
        1.0 / (1.0 + (-products.sum::<f64>()).exp())
    }

    /// Returns the model after one step of gradient descent.
    fn step(&self, patients: &[Patient]) -> Self {
        let mut next = self.clone();
        let rate = LEARNING_RATE / f64::from(PATIENTS);
        for patient in patients {
            let error = f64::from(u8::from(patient.sepsis)) - self.risk(patient);
            for (weight, input) in next.0.iter_mut().zip(patient.inputs) {
                *weight += rate * error * input;
            }
        }
        next
    }

    fn measure(&self, patients: &[Patient]) -> ModelMetrics {
        let count = |sepsis: bool, warned: bool| {
            let counts = |patient: &&Patient| patient.sepsis == sepsis && (self.risk(patient) >= 0.5) == warned;
            patients.iter().filter(counts).count()
        };
        ModelMetrics {
            found: count(true, true),
            cases: count(true, true) + count(true, false),
            false_alarms: count(false, true),
        }
    }
}

impl From<[f64; 5]> for Patient {
    fn from([_, heart, breath, heat, sepsis]: [f64; 5]) -> Self {
        let mut inputs = [heart, breath, heat, 1.0];
        for (value, (mean, spread)) in inputs.iter_mut().zip(FEATURE_STATISTICS) {
            *value = (*value - mean) / spread;
        }
        Self { inputs, sepsis: sepsis > 0.5 }
    }
}

/// Parses the numeric rows of a CSV file, skipping the header.
fn rows<const N: usize>(text: &str) -> Result<Vec<[f64; N]>> {
    let row = |line: &str| {
        let numbers: Result<Vec<f64>, _> = line.split(',').map(str::parse).collect();
        numbers.ok().and_then(|numbers| numbers.try_into().ok()).ok_or_else(|| malformed(line))
    };
    text.lines().skip(1).map(row).collect()
}

pub(super) fn malformed(line: &str) -> TaskError {
    TaskError::Demo(format!("invalid training data: {line}"))
}

/// A deterministic pseudo-random generator (Knuth's MMIX).
struct Random(u64);

impl Random {
    /// Returns a uniformly distributed number between 0 and 1.
    fn next(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        f64::from((self.0 >> 33) as u32) / f64::from(1_u32 << 31)
    }

    /// Returns an approximately normally distributed number, computed as a sum of uniform samples.
    fn normal(&mut self, mean: f64, spread: f64) -> f64 {
        let sum: f64 = (0..6).map(|_| self.next()).sum();
        mean + spread * (sum - 3.0) * 2.0_f64.sqrt()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn training_improves_the_model() {
        let trained = train(&vitals(), BASE_MODEL).unwrap();
        let TrainingOutcome { before, after, .. } = &trained;
        assert_eq!((trained.patients, before.cases), (240, after.cases));
        assert!(before.cases > 10 && before.found < after.found, "{before:?} {after:?}");
        assert!(after.false_alarms * 10 < 80, "{after:?}");
        assert_ne!(trained.adapter.0.map(|weight| (weight * 1000.0).round()), [0.0; 4]);
    }

    #[test]
    fn training_rejects_malformed_input() {
        assert!(train("a\n1,2\n", BASE_MODEL).is_err());
        assert!(train(&vitals(), "a\n").is_err());
    }
}
