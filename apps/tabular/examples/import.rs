//! Imports a table as `cgs data provide --table` does for jobs, but writes the Parquet parts unencrypted.
//!
//! `cargo run --release --package tabular --example import -- SOURCE DIRECTORY [NAME=CHOICE...]`

use std::{env, error::Error, fs::File, path::Path, process::ExitCode};

use tabular::typed::{Input, Options, inspect};

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match import(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

fn import(arguments: &[String]) -> Result<(), Box<dyn Error>> {
    let [source, directory, choices @ ..] = arguments else {
        return Err("usage: import SOURCE DIRECTORY [NAME=CHOICE...]".into());
    };
    let mut options = Options::default();
    for choice in choices {
        let (name, choice) = choice.rsplit_once('=').ok_or("expected NAME=CHOICE")?;
        options.columns.insert(name.to_owned(), choice.parse()?);
    }
    let plan = inspect(&Input::path(Path::new(source), false), &options, &mut |_| Ok(()))?;
    println!("{}", plan.report());
    for (index, part) in plan.parts().iter().enumerate() {
        let mut output = File::create(Path::new(directory).join(&part.path))?;
        plan.write_part(index, &mut output, &mut |_| Ok(()))?;
    }
    Ok(())
}
