//! This package has no code, and nothing depends on it. See its manifest.
