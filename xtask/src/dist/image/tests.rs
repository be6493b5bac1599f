use std::{
    fs,
    os::unix::fs::chown,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use super::*;
use crate::{
    bubblewrap, debian,
    dist::testing::{TemporaryDirectory, assert_same_content, sample_release},
    tools::UMOCI,
};

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Exit code of `cgs service verify` when the node matches expectations but its platform provides no evidence.
const NOT_VERIFIABLE: i32 = 12;

/// Exit code of `cgs service verify` when the node runs a different binary than expected.
const NOT_AS_EXPECTED: i32 = 13;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs ca-certificates"]
fn images_of_same_binary_are_identical() {
    let directory = TemporaryDirectory::new("equal-images");
    let images = ["one.tar", "other.tar"].map(|name| directory.0.join(name));
    for image in &images {
        let made = service::image(Binary::Full, Path::new("/bin/true")).unwrap();
        made.write(image, &sample_release()).unwrap();
    }
    let [one, other] = images.map(|image| digest(&image).unwrap());
    assert_eq!(one, other);
    assert_eq!(fs::read_dir(&directory.0).unwrap().count(), 2, "nothing else is left");
}

/// Writes a Python wheel that contains `files`.
fn wheel(directory: &Path, name: &str, files: &[(&str, &str)]) -> PathBuf {
    let wheel = directory.join(format!("{name}-1.2-py3-none-any.whl"));
    let mut python = Command::new("/usr/bin/python3");
    python.args([
        "-c",
        "import sys, zipfile\n\
         with zipfile.ZipFile(sys.argv[1], 'w') as wheel:\n    \
             [wheel.writestr(*one) for one in zip(sys.argv[2::2], sys.argv[3::2])]",
    ]);
    command_output(python.arg(&wheel).args(files.iter().flat_map(|(name, text)| [name, text]))).unwrap();
    wheel
}

fn engine_image(wheels: &[PathBuf], directory: &Path, sources: &[(String, PathBuf)]) -> Image {
    let engine = python::WorkloadFiles {
        workload: &python::QUERY_ENGINE,
        python: System::Installed.python_version().unwrap(),
        wheels: wheels.to_vec(),
        unpacked: directory.join("unpacked"),
        sources: sources.to_vec(),
    };
    engine.image().unwrap()
}

/// Neither the order of files in a wheel nor compiled bytecode may change the image.
#[test]
#[ignore = "needs Debian's Python"]
fn query_engine_image_depends_only_on_package_contents() {
    let directory = TemporaryDirectory::new("answers-image");
    let module = ("library/__init__.py", "answer = 42");
    let other = ("library/a.py", "");
    let compiled = ("library/__pycache__/a.cpython-311.pyc", "x");
    let main = directory.0.join("main.py");
    fs::write(&main, "import json, library; print(json.dumps(library.answer))").unwrap();
    let make = |name: &str, files: &[(&str, &str)]| {
        let place = directory.0.join(name);
        fs::create_dir_all(&place).unwrap();
        let wheels = [wheel(&place, "library", files)];
        let sources = [("answers/__main__.py".to_owned(), main.clone())];
        let image = engine_image(&wheels, &place, &sources);
        assert_eq!((image.wheels[0].name.as_str(), image.wheels[0].version.as_str()), ("library", "1.2"));
        let layer = place.join("layer.tar");
        image.files.write(&layer, 0).unwrap();
        layer
    };
    let one = make("one", &[module, other]);
    let relocated = ("library-1.2.data/purelib/library/a.py", "");
    let manual = ("library-1.2.data/data/share/man/library.1", "");
    let same = make("other", &[compiled, relocated, manual, module]);
    let different = make("different", &[("library/__init__.py", "answer = 43"), other]);
    assert_eq!(digest(&one).unwrap(), digest(&same).unwrap());
    assert_ne!(digest(&one).unwrap(), digest(&different).unwrap());
    let list = command_output(Command::new("tar").arg("-tf").arg(&one)).unwrap();
    for (file, is_there) in [
        ("usr/lib/python3/dist-packages/answers/__main__.py", true),
        ("usr/share/doc/libc6/copyright", true),
        ("_ssl.cpython", false),
        (".pyc", false),
    ] {
        assert_eq!(list.contains(file), is_there, "{file}");
    }
}

#[test]
#[ignore = "needs Debian's Python, bubblewrap, user namespaces"]
fn query_engine_image_runs_its_entry_point() {
    let bwrap = std::env::var_os(bubblewrap::VARIABLE).expect(bubblewrap::VARIABLE);
    let version = System::Installed.python_version().unwrap();
    let directory = TemporaryDirectory::new("answers-entry-point");
    let main = directory.0.join("main.py");
    fs::write(&main, "import json, library; print(json.dumps(library.answer))").unwrap();
    let wheels = [wheel(&directory.0, "library", &[("library/__init__.py", "answer = 42")])];
    let sources = [("answers/__main__.py".to_owned(), main)];
    let image = engine_image(&wheels, &directory.0, &sources);
    let layer = directory.0.join("layer.tar");
    image.files.write(&layer, 0).unwrap();
    let root = directory.0.join("root");
    fs::create_dir_all(&root).unwrap();
    command_output(Command::new("tar").arg("-xf").arg(&layer).arg("-C").arg(&root)).unwrap();
    let program = format!("/usr/bin/python{version}");
    let volume = directory.0.as_path();
    let mut answers = container(Path::new(&bwrap), &root, volume, &program, &["-I", "-B", "-m", "answers"]);
    assert_eq!(command_output(&mut answers).unwrap(), "42");
}

#[test]
#[ignore = "needs Debian's Python"]
fn bytecode_does_not_depend_on_where_or_when_it_is_compiled() {
    let directory = TemporaryDirectory::new("bytecode");
    let compile = |name: &str, age: u64| {
        let place = directory.0.join(name);
        fs::create_dir_all(&place).unwrap();
        let source = place.join("source.py");
        fs::write(&source, "def known(word):\n    return word in {'a', 'b', 'c', 'd', 'e'}\n").unwrap();
        let time = std::time::SystemTime::now() - Duration::from_secs(age);
        File::open(&source).unwrap().set_modified(time).unwrap();
        let files = ["lib/a.py", "lib/tests/b.py"].map(|path| (path.to_owned(), source.clone()));
        let python = System::Installed.python("/usr/bin/python3").unwrap();
        let compiled = bytecode::compile(python, &files, &place).unwrap();
        let [(path, file)] = compiled.as_slice() else { panic!("{compiled:?}") };
        assert!(path.starts_with("lib/__pycache__/a."), "{path}");
        fs::read(file).unwrap()
    };
    assert_eq!(compile("one", 0), compile("another", 1000));
}

#[test]
fn comments_and_options_are_not_counted_as_pins() {
    let lock = "\u{feff}a==1 \\\n    --hash=sha256:00\n    # via b==2\n-r other.txt\nc==3 ; os_name == 'nt'\n";
    assert_eq!(python::pin_count(lock), 2);
}

#[test]
#[ignore = "needs ca-certificates"]
fn image_identifies_distribution_for_scanners() {
    let file = |name: &str, release: &str| release_file(&(name.into(), release.into()));
    assert_eq!(file("debian", "12"), Some(("etc/debian_version", "12\n".into())));
    assert_eq!(file("ubuntu", "24.04").unwrap().1, "DISTRIB_ID=Ubuntu\nDISTRIB_RELEASE=24.04\n");
    let system = System::Installed.ca_certificates().unwrap().distribution;
    let (path, text) = file(&system.0, &system.1).unwrap();
    let directory = TemporaryDirectory::new("release-file");
    let layer = directory.0.join("layer.tar");
    let image = service::image(Binary::Full, Path::new("/bin/true")).unwrap();
    image.files.write(&layer, 0).unwrap();
    assert_eq!(command_output(Command::new("tar").arg("-xOf").arg(layer).arg(path)).unwrap(), text.trim_end());
}

/// Builds a command that runs in an unpacked image, as the image's user, with a read-only root and a data volume.
fn container(bwrap: &Path, root: &Path, volume: &Path, program: &str, command: &[&str]) -> Command {
    let mut contained = Command::new(if debian::is_root() { Path::new("setpriv") } else { bwrap });
    let user = USER.to_string();
    if debian::is_root() {
        contained.args(["--reuid", &user, "--regid", &user, "--clear-groups"]).arg(bwrap);
    }
    contained.arg("--ro-bind").arg(root).arg("/").arg("--bind").arg(volume).arg("/data");
    contained.args(["--proc", "/proc", "--dev", "/dev", "--unshare-user", "--uid", &user, "--gid", &user]);
    contained.args(["--unshare-pid", "--unshare-ipc", "--die-with-parent", "--new-session", "--chdir", "/data"]);
    contained.args(["--clearenv", "--setenv", "PATH", "/usr/bin", "--setenv", "HOME", "/data", program]).args(command);
    contained
}

/// Builds the image for the binary under test, and unpacks it with the independent tool umoci.
fn build_and_unpack(kind: Binary, binary: &Path, umoci: &Path, directory: &Path) -> PathBuf {
    let stripped = directory.join("cgs");
    let image = directory.join("image.tar");
    let layout = directory.join("layout");
    let root = directory.join("root");
    command_output(Command::new("strip").arg("-o").arg(&stripped).arg(binary)).unwrap();
    let made = service::image(kind, &stripped).unwrap();
    made.write(&image, &sample_release()).unwrap();
    fs::create_dir_all(&layout).unwrap();
    command_output(Command::new("tar").arg("-xf").arg(&image).arg("-C").arg(&layout)).unwrap();
    let mut unpack = Command::new(umoci);
    unpack.args(["raw", "unpack", "--image"]).arg(format!("{}:{}", layout.display(), env!("CARGO_PKG_VERSION")));
    if !debian::is_root() {
        unpack.arg("--rootless");
    }
    command_output(unpack.arg(&root)).unwrap();
    assert_same_content(&root.join(service::PROGRAM), &stripped);
    root
}

#[test]
#[ignore = "needs CGS_BIN, CGS_NODE_BIN, CGS_SIDECAR_BIN, bubblewrap, ca-certificates, umoci, user namespaces"]
fn unpacked_image_runs_node_on_read_only_root() {
    let tools = ["CGS_BIN", bubblewrap::VARIABLE, UMOCI];
    let [binary, bwrap, umoci] = tools.map(|tool| PathBuf::from(std::env::var_os(tool).expect(tool)));
    let directory = TemporaryDirectory::new("unpacked-image");
    let root = build_and_unpack(Binary::Full, &binary, &umoci, &directory.0);
    let [node_root, sidecar_root] =
        [(Binary::Node, "CGS_NODE_BIN"), (Binary::Sidecar, "CGS_SIDECAR_BIN")].map(|(kind, variable)| {
            let place = directory.0.join(kind.name());
            fs::create_dir_all(&place).unwrap();
            let binary = PathBuf::from(std::env::var_os(variable).expect(variable));
            build_and_unpack(kind, &binary, &umoci, &place)
        });
    // Hashing the layers is slow in an unoptimised build, so describe only the smallest image.
    let smallest = directory.0.join(Binary::Sidecar.name()).join("image.tar");
    let described = describe(&binary, &smallest, "table").unwrap();
    assert!(described.contains("digests:  sha256:"), "{described}");
    let volume = directory.0.join("volume");
    fs::create_dir_all(&volume).unwrap();
    if debian::is_root() {
        chown(&volume, Some(USER), Some(USER)).unwrap();
    }
    let run = |words: &[&str]| command_output(&mut container(&bwrap, &root, &volume, "cgs", words));

    assert!(run(&["sidecar", "--help"]).unwrap().contains("clean room"));
    let mut sidecar = container(&bwrap, &sidecar_root, &volume, "cgs", &["sidecar", "--help"]);
    assert!(command_output(&mut sidecar).unwrap().contains("clean room"));
    let refused = run(&["node", "init", "/service", "--founder", "ada"]).unwrap_err().to_string();
    assert!(refused.contains("Read-only file system"), "{refused}");
    let port = test_support::ports::reserve_port().unwrap();
    let address = format!("127.0.0.1:{port}");
    let url = format!("https://127.0.0.1:{port}");
    run(&["node", "init", ".", "--founder", "ada", "--address", &address]).unwrap();
    run(&["member", "keygen", "ada", "--encryption-key"]).unwrap();
    let log = directory.0.join("log");
    let mut node = container(&bwrap, &node_root, &volume, "cgs", &["node", "--config", "node.json"]);
    node.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
    let _running = KillOnDrop(node.spawn().unwrap());
    let started = Instant::now();
    while !fs::read_to_string(&log).unwrap().contains("serving") {
        assert!(started.elapsed() < START_TIMEOUT, "{}", fs::read_to_string(&log).unwrap());
        std::thread::sleep(Duration::from_millis(50));
    }
    let login = ["login", "ada", "--url", &url, "--service-cert", "service_cert.pem"];
    run(&[&login[..], &["--member-cert", "ada_cert.pem", "--member-key", "ada_privk.pem"]].concat()).unwrap();
    let verify = |build: &str| {
        let verified =
            container(&bwrap, &root, &volume, "cgs", &["service", "verify", "--expect-build", build]).output();
        verified.unwrap().status.code()
    };
    assert_eq!(verify(&digest(&node_root.join(service::PROGRAM)).unwrap()), Some(NOT_VERIFIABLE));
    assert_eq!(verify(&"0".repeat(64)), Some(NOT_AS_EXPECTED));
}
