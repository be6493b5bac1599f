use std::{fs, io::Write, path::Path};

use crypto::sha256;
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use super::archives::{Entry, archive};
use crate::images::{Image, measure};

#[derive(Default)]
struct Layout(Vec<(String, Vec<u8>)>);

impl Layout {
    fn blob(&mut self, content: Vec<u8>) -> Value {
        let digest = hex::encode(sha256(&content));
        let size = content.len();
        self.0.push((format!("blobs/sha256/{digest}"), content));
        json!({"digest": format!("sha256:{digest}"), "size": size})
    }

    /// Adds an image with the given layers and returns its manifest descriptor.
    fn image(&mut self, layers: &[Vec<u8>], config: &Value) -> Value {
        let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", hex::encode(sha256(layer)))).collect();
        let config = json!({
            "architecture": "amd64", "os": "linux", "config": config, "rootfs": {"type": "layers", "diff_ids": ids},
        });
        let config = self.blob(config.to_string().into_bytes());
        let packed: Vec<Value> = layers.iter().map(|layer| self.blob(gzip(layer))).collect();
        self.blob(json!({"config": config, "layers": packed}).to_string().into_bytes())
    }

    fn index(&mut self, manifests: &Value) {
        self.0.push(("index.json".into(), json!({"manifests": manifests}).to_string().into_bytes()));
    }

    fn archive(&self, file: &Path) {
        let entries: Vec<Entry> = self.0.iter().map(|(name, content)| Entry::file(name, content)).collect();
        fs::write(file, archive(&entries)).unwrap();
    }

    fn directory(&self, directory: &Path) {
        for (name, content) in &self.0 {
            let file = directory.join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, content).unwrap();
        }
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
}

fn layers() -> Vec<Vec<u8>> {
    (0..5u8).map(|at| archive(&[Entry::file("same", &vec![at; 9000])])).collect()
}

fn read(file: &Path, name: Option<&str>) -> Result<Image, String> {
    Image::read(file, name).map_err(|why| why.to_string())
}

#[test]
fn oci_layout_is_read_from_archive_and_directory() {
    let place = tempfile::tempdir().unwrap();
    let mut layout = Layout::default();
    let config =
        json!({"Entrypoint": ["/app"], "Env": ["PATH=/bin"], "User": "7:8", "Cmd": null, "Volumes": {"/x": {}}});
    let manifest = layout.image(&layers(), &config);
    let other = json!({"digest": "sha256:00", "platform": {"os": "linux", "architecture": "arm64"}});
    let list = layout.blob(json!({"manifests": [manifest, other]}).to_string().into_bytes());
    let mut named = list.clone();
    named["annotations"] =
        json!({"org.opencontainers.image.ref.name": "1.0", "io.containerd.image.name": "r.example/a:1.0"});
    layout.index(&json!([named]));
    let file = place.path().join("image.tar");
    let directory = place.path().join("image");
    layout.archive(&file);
    layout.directory(&directory);
    let image = read(&file, None).unwrap();
    assert_eq!(image, read(&directory, None).unwrap());
    let expected: Vec<_> = layers().iter().map(|layer| measure(&**layer).unwrap()).collect();
    assert_eq!(image.layers, expected, "in their order");
    assert_eq!(image.digests, [manifest["digest"].as_str().unwrap(), list["digest"].as_str().unwrap()]);
    assert_eq!(image.names, ["r.example/a:1.0", "1.0"]);
    assert_eq!((image.config.entrypoint, image.config.cmd), (vec!["/app".to_owned()], vec![]));
    assert_eq!((image.config.user.as_str(), image.config.env), ("7:8", vec!["PATH=/bin".to_owned()]));
    // Select the image by a reference that contains its digest.
    let reference = format!("r.example/a@{}", list["digest"].as_str().unwrap());
    assert!(read(&file, Some(&reference)).is_ok());
    assert!(Image::is_in(&file, &reference).unwrap() && !Image::is_in(&file, "other").unwrap());
    let error = read(&file, Some(&format!("r.example/a@sha256:{}", "0".repeat(64)))).unwrap_err();
    assert!(error.contains("no image") && error.contains("r.example/a:1.0"), "{error}");
}

#[test]
fn docker_save_archive_is_read() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("saved.tar");
    let layer = archive(&[Entry::file("a", b"1")]);
    let id = format!("sha256:{}", hex::encode(sha256(&layer)));
    let config = json!({"architecture": "amd64", "os": "linux", "rootfs": {"diff_ids": [id, id]}}).to_string();
    let manifest =
        json!([{"Config": "c.json", "RepoTags": ["a:1"], "Layers": ["1/layer.tar", "2/layer.tar"]}]).to_string();
    let write = |config: &str, target: &str| {
        let entries = [
            Entry::file("1/layer.tar", &layer),
            Entry::without_content(b'2', "2/layer.tar", target),
            Entry::file("c.json", config.as_bytes()),
            Entry::file("manifest.json", manifest.as_bytes()),
        ];
        fs::write(&file, archive(&entries)).unwrap();
        read(&file, Some("a:1"))
    };
    let image = write(&config, "../1/layer.tar").unwrap();
    assert_eq!(image.layers, [measure(&*layer).unwrap(); 2]);
    assert!(image.digests.is_empty());
    for (config, target, part) in [
        (config.as_str(), "../2/layer.tar", "\"2/layer.tar\": this image file is missing from the archive"),
        (config.as_str(), "../../../etc/passwd", "is missing from the archive"),
        (&config.replace("amd64", "arm64"), "../1/layer.tar", "\"linux\" on \"arm64\""),
        (&config.replace(&id[10..20], "0000000000"), "../1/layer.tar", "layer 1 of 2 (1/layer.tar)"),
        ("{}", "../1/layer.tar", "c.json: unexpected JSON"),
    ] {
        let error = write(config, target).unwrap_err();
        assert!(error.contains(part), "{error:?}, not {part:?}");
    }
}

/// `docker save` omits an image from `index.json` if it is saved by digest, and the manifests written by Docker 25.0.0
/// list no layers.
#[test]
fn docker_archive_with_incomplete_index_is_read() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("saved.tar");
    let layers = layers();
    let expected: Vec<_> = layers.iter().map(|layer| measure(&**layer).unwrap()).collect();
    for (form, manifest_layers) in [("by digest", None), ("null", Some(json!(null))), ("empty", Some(json!([])))] {
        let mut layout = Layout::default();
        let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", hex::encode(sha256(layer)))).collect();
        let config = json!({"architecture": "amd64", "os": "linux", "rootfs": {"diff_ids": ids}});
        let config = layout.blob(config.to_string().into_bytes());
        let blob = |value: &Value| value["digest"].as_str().unwrap().replace("sha256:", "blobs/sha256/");
        let files: Vec<String> = layers.iter().map(|layer| blob(&layout.blob(layer.clone()))).collect();
        let tags = if manifest_layers.is_some() { json!(["a:1"]) } else { json!(null) };
        let mut saved = vec![json!({"Config": blob(&config), "RepoTags": tags, "Layers": files, "LayerSources": {}})];
        let manifests = match manifest_layers {
            Some(layers) => {
                let manifest = layout.blob(json!({"config": config, "layers": layers}).to_string().into_bytes());
                json!([manifest])
            }
            None => json!(null),
        };
        layout.index(&manifests);
        // An additional image for another platform is ignored.
        let arm = layout.blob(json!({"architecture": "arm64", "os": "linux"}).to_string().into_bytes());
        saved.push(json!({"Config": blob(&arm), "Layers": []}));
        layout.0.push(("manifest.json".into(), json!(saved).to_string().into_bytes()));
        layout.archive(&file);
        assert_eq!(read(&file, None).map(|image| image.layers), Ok(expected.clone()), "{form}");
    }
}

/// With the containerd image store, Docker saves images in the same form as the registry stores them.
#[test]
fn docker_archive_from_containerd_store_is_read() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("saved.tar");
    let layers = layers();
    let mut layout = Layout::default();
    let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", hex::encode(sha256(layer)))).collect();
    let config = json!({"architecture": "amd64", "os": "linux", "config": {}, "rootfs": {"diff_ids": ids}});
    let mut config = layout.blob(config.to_string().into_bytes());
    config["mediaType"] = json!("application/vnd.oci.image.config.v1+json");
    let packed: Vec<Value> = layers.iter().map(|layer| layout.blob(zstd(layer))).collect();
    let mut manifest = layout.blob(json!({"config": config, "layers": packed}).to_string().into_bytes());
    manifest["platform"] = json!({"architecture": "amd64", "os": "linux"});
    // The index lists manifests that Docker has not pulled, and these are missing from the archive.
    let gone = |platform: Value, kind: &str| {
        json!({"digest": format!("sha256:{}", hex::encode(sha256(kind.as_bytes()))), "platform": platform,
            "annotations": {"vnd.docker.reference.type": kind}})
    };
    let mut arm = gone(json!({"architecture": "arm64", "os": "linux", "variant": "v8"}), "arm");
    arm["annotations"] = json!({});
    let attestation = gone(json!({"architecture": "unknown", "os": "unknown"}), "attestation-manifest");
    let without_platform = gone(json!(null), "attestation-manifest");
    let list = json!({"manifests": [arm, attestation, without_platform, manifest]});
    let mut list = layout.blob(list.to_string().into_bytes());
    list["annotations"] =
        json!({"io.containerd.image.name": "docker.io/library/app:1", "org.opencontainers.image.ref.name": "1"});
    // Add a signature manifest alongside the image.
    let empty = json!({"digest": list["digest"], "mediaType": "application/vnd.oci.empty.v1+json"});
    let signature = layout.blob(json!({"config": empty, "layers": [empty]}).to_string().into_bytes());
    layout.index(&json!([list, signature]));
    let blob = |value: &Value| value["digest"].as_str().unwrap().replace("sha256:", "blobs/sha256/");
    let saved = json!([{"Config": blob(&config), "RepoTags": ["app:1"], "Layers": packed.iter().map(blob).collect::<Vec<_>>()}]);
    layout.0.push(("manifest.json".into(), saved.to_string().into_bytes()));
    layout.archive(&file);
    let image = read(&file, None).unwrap();
    let expected: Vec<_> = layers.iter().map(|layer| measure(&**layer).unwrap()).collect();
    assert_eq!(image.layers, expected);
    assert_eq!(image.names, ["docker.io/library/app:1", "1", "app:1"]);
    assert!(read(&file, Some("app:1")).is_ok() && read(&file, list["digest"].as_str()).is_ok());
}

#[test]
fn multi_frame_zstd_layer_is_measured() {
    let layer = archive(&[Entry::file("a", &vec![7; 300_000])]);
    let (start, end) = layer.split_at(1000);
    let table = [&[0x5e, 0x2a, 0x4d, 0x18, 3, 0, 0, 0][..], b"toc"].concat();
    let expected = measure(&*layer).unwrap();
    for packed in
        [zstd(&layer), [&*zstd(start), &table, &zstd(end), &table].concat(), [&*table, &zstd(&layer)].concat()]
    {
        assert_eq!(measure(&*packed).unwrap(), expected);
    }
    for packed in [&zstd(&layer)[..20], &[&*zstd(&layer), &table[..9]].concat(), &[&*zstd(&layer), b"other"].concat()] {
        assert!(measure(packed).is_err(), "a damaged layer");
    }
}

#[test]
fn modified_and_ambiguous_images_are_rejected() {
    let place = tempfile::tempdir().unwrap();
    let directory = place.path().join("image");
    let mut layout = Layout::default();
    let layers = layers();
    let one = layout.image(&layers[..1], &json!({}));
    let two = layout.image(&layers[1..], &json!(null));
    layout.index(&json!([one, two]));
    layout.directory(&directory);
    let error = read(&directory, None).unwrap_err();
    assert!(error.contains("several images") && error.contains("sha256:"), "{error}");
    let digest = one["digest"].as_str().unwrap();
    assert_eq!(read(&directory, Some(digest)).unwrap().layers.len(), 1);
    // A manifest that does not match its digest.
    let manifest = directory.join(format!("blobs/sha256/{}", &digest[7..]));
    fs::write(&manifest, fs::read_to_string(&manifest).unwrap() + " ").unwrap();
    assert!(read(&directory, Some(digest)).unwrap_err().contains("does not match its digest"));
    // A digest that attempts path traversal out of the directory.
    fs::write(directory.join("index.json"), json!({"manifests": [{"digest": "sha256:../../x"}]}).to_string()).unwrap();
    assert!(read(&directory, None).unwrap_err().contains("not a SHA-256 digest"));
    fs::remove_file(directory.join("index.json")).unwrap();
    let saved = json!([{"Config": "../secret", "Layers": []}]).to_string();
    fs::write(directory.join("manifest.json"), saved).unwrap();
    assert!(read(&directory, None).unwrap_err().contains("invalid file name"));
}

#[test]
fn non_image_files_are_rejected_with_hint() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("x");
    let write = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        read(&file, None).unwrap_err()
    };
    assert!(write(&gzip(b"1")).contains("gunzip"));
    assert!(write(&archive(&[Entry::file("a", b"1")])).contains("docker save"));
    assert!(write(b"text").contains("invalid tar archive"));
    assert!(read(&place.path().join("gone"), None).unwrap_err().contains("gone"));
    // An index with many entries whose digests are malformed.
    let index = json!({"manifests": vec![json!({"digest": "sha256:00"}); 2000]}).to_string();
    assert!(write(&archive(&[Entry::file("index.json", index.as_bytes())])).contains("not a SHA-256 digest"));
}
