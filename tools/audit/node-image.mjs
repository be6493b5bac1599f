// A node's guest image: a manifest, with the firmware, kernel and initramfs beside it.

import { readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";

import { check } from "./checks.mjs";
import { launchMeasurement } from "./launch-measurement.mjs";
import { NotReadable, sha256Hex } from "./ledger.mjs";

export const DEFAULT_PROCESSORS = 2;
const FILE_NAME = /^[a-z0-9][\w+.~-]*$/i;
const PRINTABLE = /^[ -~]+$/;

// Checks the image's files against its manifest, and describes the image once for each number of vCPUs in `counts`.
export function readNodeImage(file, counts) {
  try {
    const bytes = readRegularFile(file);
    const manifest = JSON.parse(bytes.toString("utf8"));
    check(manifest?.format === 1, "expected a guest image's manifest in format 1");
    check(manifest.role === "node", "the manifest does not describe a node. Pass the manifest node-VERSION-amd64.guest.json");
    const { version, commandLine } = manifest;
    const isText = (text) => typeof text === "string" && PRINTABLE.test(text);
    check(isText(version) && isText(commandLine), "version and commandLine must be printable ASCII text");
    const [firmware, kernel, initrd] = ["firmware", "kernel", "initrd"].map((part) => readPart(dirname(file), manifest, part));
    return counts.map((processors) => ({
      measurement: launchMeasurement({ firmware, kernel, initrd, commandLine, processors }),
      version,
      processors,
      manifestDigest: sha256Hex(bytes),
      runsAml: runsAml(commandLine),
    }));
  } catch (error) {
    throw new NotReadable(`${file}: ${error.message}`);
  }
}

// Reading a device or a pipe might never end.
function readRegularFile(file) {
  check(statSync(file).isFile(), `${file} is not a regular file`);
  return readFileSync(file);
}

function readPart(directory, manifest, part) {
  const { file, sha256: listed } = manifest[part] ?? {};
  check(typeof file === "string" && FILE_NAME.test(file), `${part} must be a file beside the manifest`);
  const contents = readRegularFile(join(directory, file));
  const found = sha256Hex(contents);
  check(found === listed, `${file} has the SHA-256 digest ${found}, which differs from the digest in the manifest`);
  return contents;
}

// Linux loads the AML code in `acpi_init`. The words after `--` are arguments for init.
function runsAml(commandLine) {
  const parameters = commandLine.split(/(?:^| )--(?: |$)/)[0].split(" ");
  return !parameters.some((parameter) => /^(acpi=off|initcall_blacklist=(.*,)?acpi_init(,.*)?)$/.test(parameter));
}
