//! Lock files, which define the libraries that a job's script can import.

use std::{collections::BTreeMap, fs::File, io::Read as _, path::Path, sync::LazyLock};

use itertools::Itertools;
use protocol::jobs::JobEnvironment;

/// The environment of a job or a runner for which nobody has chosen another.
pub const STANDARD_LOCK: &str = include_str!("../../../../packages/jobs/requirements.txt");
const SQL_LOCK: &str = include_str!("../../../../packages/jobs/requirements-sql.txt");
const ML_LOCK: &str = include_str!("../../../../packages/jobs/requirements-ml.txt");
const SPARK_LOCK: &str = include_str!("../../../../packages/jobs/requirements-spark.txt");

/// The top-level modules of each shipped environment, so that imports can be checked without installing it.
const SHIPPED_MODULES: &str = include_str!("../../../../packages/jobs/modules.json");

/// Maximum size of a lock file, in bytes.
const MAX_LOCK_BYTES: usize = 4 << 20;

const ADVICE: &str = "Create the lock file with `uv pip compile --generate-hashes --only-binary :all:`, without markers, URLs or options";

static SHIPPED: LazyLock<Vec<(&str, Lock)>> = LazyLock::new(|| {
    let parse = |(name, text): (&'static str, &str)| Some((name, Lock::parse(text.into()).ok()?));
    let locks = [SQL_LOCK, STANDARD_LOCK, ML_LOCK, SPARK_LOCK];
    Lock::SHIPPED_NAMES.into_iter().zip(locks).filter_map(parse).collect()
});

/// A pip requirements file in which every package has an exact version and hashes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lock {
    text: String,
    environment: JobEnvironment,
}

/// The environment that an author wants a job to run in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum EnvironmentChoice {
    /// Under a contract for jobs, the default of `Engine::select_lock_for`. Otherwise, the environment that a runner for
    /// the job's engine announced last, or else `standard` or `spark`.
    #[default]
    Announced,
    Lock(Lock),
    /// The environment of another version, whose lock file the author need not have.
    Same(JobEnvironment),
}

impl Lock {
    /// The environments that [`Self::named`] returns.
    pub const SHIPPED_NAMES: [&str; 4] = ["sql", "standard", "ml", "spark"];
    /// The environments that jobs without Spark get by default. A runner serves them if it has their packages.
    pub const DEFAULT_NAMES: [&str; 2] = ["sql", "standard"];

    /// Returns the shipped environment with one of the [`Self::SHIPPED_NAMES`].
    pub fn named(name: &str) -> Option<Self> {
        let found = SHIPPED.iter().find(|(shipped, _)| *shipped == name);
        found.map(|(_, lock)| lock.clone())
    }

    /// Returns the shipped environment with this name, or else reads the file. The default is `standard`.
    ///
    /// # Errors
    /// A phrase that starts with the path.
    pub fn select(name_or_file: Option<&Path>) -> Result<Self, String> {
        let path = name_or_file.unwrap_or(Path::new("standard"));
        if let Some(shipped) = path.to_str().and_then(Self::named) {
            return Ok(shipped);
        }
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_LOCK_BYTES as u64 + 1).read_to_end(&mut bytes))
            .map_err(|why| format!("{why}. The environment must be sql, standard, ml, spark or a lock file"))
            .and_then(|_| Self::parse(bytes))
            .map_err(|why| format!("{}: {why}", path.display()))
    }

    /// Checks the content of a lock file. Anything that could make pip install other packages than the listed ones is
    /// refused, because the owners see only that list.
    ///
    /// # Errors
    /// A phrase that gives the line and the expected form.
    pub fn parse(bytes: Vec<u8>) -> Result<Self, String> {
        if bytes.len() > MAX_LOCK_BYTES {
            return Err(format!("the lock file is larger than {MAX_LOCK_BYTES} bytes"));
        }
        let text = String::from_utf8(bytes).map_err(|_| "the lock file is not UTF-8 text")?;
        if let Some(encoding) = super::encoding::declared_encoding(&text) {
            return Err(format!("the lock file must not declare the encoding {encoding}"));
        }
        let mut packages = BTreeMap::new();
        for (line, words) in entries(&text)? {
            let (name, version) = parse_entry(&words).ok_or_else(|| {
                format!("line {line} of the lock file must have the form NAME==VERSION --hash=sha256:DIGEST. {ADVICE}")
            })?;
            if packages.insert(name.clone(), version).is_some() {
                return Err(format!("the lock file lists {name} more than once"));
            }
        }
        if packages.is_empty() {
            return Err(format!("the lock file lists no packages. {ADVICE}"));
        }
        let digest = crypto::sha256_hex(&text);
        let environment = JobEnvironment { digest, packages };
        environment.check()?;
        Ok(Self { text, environment })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn environment(&self) -> &JobEnvironment {
        &self.environment
    }

    /// Returns the names of the packages that both locks pin to the same version and hashes.
    pub fn common_packages(&self, other: &Self) -> Vec<String> {
        let [ours, theirs] = [self, other].map(|lock| entries(&lock.text).unwrap_or_default());
        let is_common = |words: &&Vec<&str>| theirs.iter().any(|(_, other)| other == *words);
        let common = ours.iter().map(|(_, words)| words).filter(is_common);
        common.filter_map(|words| Some(parse_entry(words)?.0)).collect()
    }
}

/// Returns the name of the shipped environment with this digest and these packages. An author chooses both fields, so
/// neither is enough alone.
pub fn environment_name(environment: &JobEnvironment) -> Option<&'static str> {
    let found = SHIPPED.iter().find(|(_, lock)| lock.environment == *environment);
    found.map(|(name, _)| *name)
}

/// Returns a shipped environment's name, or else `custom` with the start of the digest.
pub fn environment_label(environment: &JobEnvironment) -> String {
    environment_name(environment).map_or_else(|| format!("custom ({:.32})", environment.digest), str::to_owned)
}

/// Returns the importable top-level modules of a shipped environment.
pub(super) fn shipped_modules(environment: &JobEnvironment) -> Option<Vec<String>> {
    let mut modules: BTreeMap<String, Vec<String>> = serde_json::from_str(SHIPPED_MODULES).ok()?;
    modules.remove(environment_name(environment)?)
}

/// Returns each entry's first line number and its words, without comments and line continuations.
fn entries(text: &str) -> Result<Vec<(usize, Vec<&str>)>, String> {
    let mut entries: Vec<(usize, Vec<&str>)> = Vec::new();
    let mut is_continued = false;
    for (line, number) in text.lines().zip(1..) {
        // pip starts a new line at several of these characters, even inside a comment.
        if line.contains(|c: char| (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}')) {
            return Err(format!("line {number} of the lock file contains a control character"));
        }
        let continued = line.strip_suffix(" \\").filter(|line| !line.contains('#'));
        let words = continued.unwrap_or(line).split_ascii_whitespace();
        let words: Vec<&str> = words.take_while(|word| !word.starts_with('#')).collect();
        match entries.last_mut().filter(|_| is_continued) {
            Some((_, entry)) => entry.extend(words),
            None => entries.push((number, words)),
        }
        is_continued = continued.is_some();
    }
    entries.retain(|(_, words)| !words.is_empty());
    Ok(entries)
}

/// Returns an entry's normalised name (PEP 503) and its version.
fn parse_entry(words: &[&str]) -> Option<(String, String)> {
    let is_word = |text: &str, symbols: &str| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || symbols.contains(c))
    };
    let is_hash = |word: &&str| {
        let digest = word.strip_prefix("--hash=sha256:");
        digest.is_some_and(|digest| hex::decode(digest).is_ok_and(|bytes| bytes.len() == 32))
    };
    let (pin, hashes) = words.split_first()?;
    let (name, version) = pin.split_once("==")?;
    let name = match name.split_once('[') {
        Some((name, extras)) => is_word(extras.strip_suffix(']')?, "-_.,").then_some(name)?,
        None => name,
    };
    let is_valid = is_word(name, "-_.") && is_word(version, ".+!") && !hashes.is_empty() && hashes.iter().all(is_hash);
    let parts = name.split(['-', '_', '.']).filter(|part| !part.is_empty()).join("-");
    is_valid.then(|| (parts.to_ascii_lowercase(), version.to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Lock, String> {
        let hash = format!("--hash=sha256:{}", "0".repeat(64));
        Lock::parse(text.replace("HASH", &hash).into())
    }

    #[test]
    fn lock_accepts_only_hash_pinned_packages() {
        let lock =
            parse("# a==1\r\nMy_.Pkg[x,y]==1.0+cpu \\\r\n  HASH \\\r\n  HASH\r\n  # via b\n\nb==2 HASH # c\n").unwrap();
        let packages = serde_json::json!(lock.environment().packages);
        assert_eq!(packages, serde_json::json!({"b": "2", "my-pkg": "1.0+cpu"}));
        assert_eq!(lock.common_packages(&parse("b==2 HASH\nmy-pkg==2 HASH").unwrap()), ["b"]);
        let other_file = parse(&format!("b==2 --hash=sha256:{}", "1".repeat(64))).unwrap();
        assert_eq!(lock.common_packages(&other_file), [""; 0]);
        for text in [
            "",
            "a==1",
            "a>=1 HASH",
            "a==1.* HASH",
            "a==1\nHASH",
            "a==1 HASH\nA==2 HASH",
            "a==1 ; os_name=='nt' HASH",
            "a @ https://a.example/a.whl HASH",
            "-r other.txt\na==1 HASH",
            "# \x0c-r other.txt\na==1 HASH",
            "# coding: utf-7\na==1 HASH",
        ] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }

    /// A runner compares the entries, including their hashes, to decide which other environments it serves.
    #[test]
    fn shipped_environments_extend_each_other_except_for_the_pandas_of_spark() {
        let [sql, standard, ml, spark] = Lock::SHIPPED_NAMES.map(|name| Lock::named(name).unwrap());
        let differences = |small: &Lock, large: &Lock| -> Vec<String> {
            let common = small.common_packages(large);
            let names = small.environment.packages.keys();
            names.filter(|name| !common.contains(name)).cloned().collect()
        };
        assert_eq!(Vec::from_iter(sql.environment.packages.keys()), ["duckdb"]);
        assert_eq!(differences(&sql, &standard), [""; 0]);
        assert_eq!(differences(&standard, &ml), [""; 0]);
        assert_eq!(differences(&standard, &spark), ["pandas"]);
    }

    #[test]
    fn environment_has_a_name_only_with_a_shipped_digest_and_its_packages() {
        let [standard, ml] = ["standard", "ml"].map(|name| Lock::named(name).unwrap().environment);
        assert_eq!(environment_label(&ml), "ml");
        assert!(shipped_modules(&ml).unwrap().contains(&"xgboost".to_owned()));
        assert!(standard.packages.iter().all(|(name, pin)| ml.packages[name] == *pin));
        let mixed = JobEnvironment { digest: standard.digest, packages: ml.packages };
        assert_eq!((environment_name(&mixed), shipped_modules(&mixed)), (None, None));
    }
}
