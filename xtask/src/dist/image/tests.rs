use std::{
    fs,
    os::unix::fs::chown,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use tempfile::tempdir;

use super::*;
use crate::{
    bubblewrap, debian,
    dist::testing::{assert_has_sample_images, assert_same_content, program, sample_images, sample_release},
    places::command_output,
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
    let [one, other] = [(); 2].map(|()| {
        let directory = tempdir().unwrap();
        let image = service::image(Binary::Node, Path::new("/bin/true")).unwrap();
        let file = image.write_to(directory.path(), &sample_release()).unwrap();
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "nothing else is left");
        digest(&file).unwrap()
    });
    assert_eq!(one, other);
}

#[test]
#[ignore = "needs ca-certificates"]
fn image_of_cgs_is_written_only_with_the_release_images() {
    let directory = tempdir().unwrap();
    let mut image = service::image(Binary::Full, Path::new("/bin/true")).unwrap();
    let error = image.write_to(directory.path(), &sample_release()).unwrap_err().to_string();
    assert!(error.contains("images.json"), "{error}");
    image.add_release_images(&sample_images());
    image.write_to(directory.path(), &sample_release()).unwrap();
    image.files.unpack(directory.path()).unwrap();
    assert_has_sample_images(&directory.path().join(service::PROGRAM));
}

/// Writes a Python wheel that contains `files`.
fn wheel(directory: &Path, name: &str, files: &[(&str, &str)]) -> PathBuf {
    let wheel = directory.join(format!("{name}-1.2-py3-none-any.whl"));
    let script = "import sys, zipfile
with zipfile.ZipFile(sys.argv[1], 'w') as wheel:
    [wheel.writestr(*one) for one in zip(sys.argv[2::2], sys.argv[3::2])]";
    let files = files.iter().flat_map(|(name, text)| [name, text]);
    output!("/usr/bin/python3 -c {script} {wheel} {files...}").unwrap();
    wheel
}

/// Builds the query engine's image from a library with these files, and a program that prints the library's `answer`.
fn engine_image(directory: &Path, library: &[(&str, &str)]) -> Image {
    fs::create_dir_all(directory).unwrap();
    let main = directory.join("main.py");
    fs::write(&main, "import json, library; print(json.dumps(library.answer))").unwrap();
    let engine = python::WorkloadFiles {
        workload: &python::QUERY_ENGINE,
        python: System::Installed.python_version().unwrap(),
        wheels: vec![wheel(directory, "library", library)],
        unpacked: directory.join("unpacked"),
        sources: vec![("answers/__main__.py".to_owned(), main)],
    };
    engine.image().unwrap()
}

/// Neither the order of files in a wheel nor compiled bytecode may change the image.
#[test]
#[ignore = "needs Debian's Python"]
fn query_engine_image_depends_only_on_package_contents() {
    let directory = tempdir().unwrap();
    let module = ("library/__init__.py", "answer = 42");
    let other = ("library/a.py", "");
    let compiled = ("library/__pycache__/a.cpython-311.pyc", "x");
    let make = |name: &str, files: &[(&str, &str)]| {
        let place = directory.path().join(name);
        let image = engine_image(&place, files);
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
    let list = output!("tar -tf {one}").unwrap();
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
    let directory = tempdir().unwrap();
    let volume = directory.path();
    let [layer, root] = ["layer.tar", "root"].map(|name| volume.join(name));
    engine_image(volume, &[("library/__init__.py", "answer = 42")]).files.write(&layer, 0).unwrap();
    fs::create_dir(&root).unwrap();
    output!("tar -xf {layer} -C {root}").unwrap();
    let python = format!("/usr/bin/python{}", System::Installed.python_version().unwrap());
    assert_eq!(command_output(&mut container(&root, volume, &python, "-I -B -m answers")).unwrap(), "42");
}

#[test]
#[ignore = "needs Debian's Python"]
fn bytecode_does_not_depend_on_where_or_when_it_is_compiled() {
    let directory = tempdir().unwrap();
    let compile = |name: &str, age: u64| {
        let place = directory.path().join(name);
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
    let directory = tempdir().unwrap();
    let layer = directory.path().join("layer.tar");
    let image = service::image(Binary::Full, Path::new("/bin/true")).unwrap();
    image.files.write(&layer, 0).unwrap();
    assert_eq!(output!("tar -xOf {layer} {path}").unwrap(), text.trim_end());
}

/// Builds a command that runs in an unpacked image, as the image's user, with a read-only root and a data volume.
fn container(root: &Path, volume: &Path, executable: &str, arguments: &str) -> Command {
    let (bwrap, user) = (program(bubblewrap::VARIABLE), USER.to_string());
    let as_user = ["setpriv", "--reuid", &user, "--regid", &user, "--clear-groups"];
    let as_user = debian::is_root().then_some(as_user).into_iter().flatten();
    let arguments = arguments.split(' ');
    let contained = command!(
        "env {as_user...} {bwrap} --ro-bind {root} / --bind {volume} /data --proc /proc --dev /dev
         --unshare-user --uid {user} --gid {user} --unshare-pid --unshare-ipc --die-with-parent --new-session
         --chdir /data --clearenv --setenv PATH /usr/bin --setenv HOME /data {executable} {arguments...}"
    );
    contained.unwrap()
}

/// Builds the image for the binary in the environment variable, and unpacks it with the independent tool umoci. Returns
/// the image's archive and its root directory.
fn build_and_unpack(kind: Binary, variable: &str, directory: &Path) -> (PathBuf, PathBuf) {
    let [stripped, layout, root] = ["cgs", "layout", "root"].map(|name| directory.join(kind.name()).join(name));
    let (binary, umoci, tag) = (program(variable), program(UMOCI), env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&layout).unwrap();
    output!("strip -o {stripped} {binary}").unwrap();
    let mut image = service::image(kind, &stripped).unwrap();
    if kind == Binary::Full {
        image.add_release_images(&sample_images());
    }
    let image = image.write_to(directory, &sample_release()).unwrap();
    output!("tar -xf {image} -C {layout}").unwrap();
    let rootless = (!debian::is_root()).then_some("--rootless");
    output!("{umoci} raw unpack --image {layout}:{tag} {rootless...} {root}").unwrap();
    assert_same_content(&root.join(service::PROGRAM), &stripped);
    (image, root)
}

#[test]
#[ignore = "needs CGS_BIN, CGS_NODE_BIN, CGS_SIDECAR_BIN, bubblewrap, ca-certificates, umoci, user namespaces"]
fn unpacked_image_runs_node_on_read_only_root() {
    let directory = tempdir().unwrap();
    let (_, root) = build_and_unpack(Binary::Full, "CGS_BIN", directory.path());
    let (_, node_root) = build_and_unpack(Binary::Node, "CGS_NODE_BIN", directory.path());
    let (sidecar_image, sidecar_root) = build_and_unpack(Binary::Sidecar, "CGS_SIDECAR_BIN", directory.path());
    // Hashing the layers is slow in an unoptimised build, so describe only the smallest image.
    let described = describe(&program("CGS_BIN"), &sidecar_image, "table").unwrap();
    assert!(described.contains("digests:  sha256:"), "{described}");
    let volume = directory.path().join("volume");
    fs::create_dir_all(&volume).unwrap();
    if debian::is_root() {
        chown(&volume, Some(USER), Some(USER)).unwrap();
    }
    let cgs = |root: &Path, arguments: &str| container(root, &volume, "cgs", arguments);
    let run = |arguments: &str| command_output(&mut cgs(&root, arguments));

    for root in [&root, &sidecar_root] {
        assert!(command_output(&mut cgs(root, "sidecar --help")).unwrap().contains("clean room"));
    }
    let refused = run("node init /service --founder ada").unwrap_err().to_string();
    assert!(refused.contains("Read-only file system"), "{refused}");
    let port = test_support::ports::reserve_port().unwrap();
    run(&format!("node init . --founder ada --address 127.0.0.1:{port}")).unwrap();
    run("member keygen ada --encryption-key").unwrap();
    let log = directory.path().join("log");
    let mut node = cgs(&node_root, "node --config node.json");
    node.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
    let _running = KillOnDrop(node.spawn().unwrap());
    let started = Instant::now();
    while !fs::read_to_string(&log).unwrap().contains("serving") {
        assert!(started.elapsed() < START_TIMEOUT, "{}", fs::read_to_string(&log).unwrap());
        std::thread::sleep(Duration::from_millis(50));
    }
    let files = "--service-cert service_cert.pem --member-cert ada_cert.pem --member-key ada_privk.pem";
    run(&format!("login ada --url https://127.0.0.1:{port} {files}")).unwrap();
    let verify =
        |build: &str| cgs(&root, &format!("service verify --expect-build {build}")).output().unwrap().status.code();
    assert_eq!(verify(&digest(&node_root.join(service::PROGRAM)).unwrap()), Some(NOT_VERIFIABLE));
    assert_eq!(verify(&"0".repeat(64)), Some(NOT_AS_EXPECTED));
}
