//! Applier: fetches packages of Debian. It uses a temporary apt root that leaves the system's
//! own unchanged, checks the packages against the checksums in this file, and unpacks them without
//! installing them.
//!
//! Debian 11 (bullseye) is the last release with a Consul package, and the last one whose
//! vip-manager is built with Consul support. etcd, and the vip-manager that speaks its v3 API, come
//! from Debian 12 (bookworm) and 13 (trixie). They need nothing but glibc 2.34.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{run, verify};

pub(super) const CONSUL: Program = Program {
    suite: BULLSEYE,
    path: "usr/bin/consul",
    packages: &[Package {
        name: "consul",
        version: "1.8.7+dfsg1-2+b3",
        sha256: "e4e888bba104daba1d9161f49bfc52649a7e4efd45b1a7ead5bc54f2cb9c89d9",
    }],
};

pub(super) const VIP_MANAGER: Program = Program {
    suite: BULLSEYE,
    path: "usr/bin/vip-manager",
    packages: &[Package {
        name: "vip-manager",
        version: "1.0.1-4",
        sha256: "278f9fe3ee96c455d27e5638d7160cfca6261bed845783f2cbf9b02cea5c83d4",
    }],
};

pub(super) const ETCD_3_4: Program = Program {
    suite: BOOKWORM,
    path: "usr/bin/etcd",
    packages: &[Package {
        name: "etcd-server",
        version: "3.4.23-4+b4",
        sha256: "3a9445d4560ad6de1c375756b2a17d97713df44cbd20a658c871fe108af7ef5d",
    }],
};

pub(super) const ETCD_3_5: Program = Program {
    suite: TRIXIE,
    path: "usr/bin/etcd",
    packages: &[Package {
        name: "etcd-server",
        version: "3.5.16-4",
        sha256: "0875921bb0d023f2af9b8e15cdfbe417a03e65731345fb832c40f9c2dd72967b",
    }],
};

/// The sources of etcd 3.5.30, which is in no Debian release. The package disappears from unstable
/// when a newer one arrives, and from testing some time later.
pub(super) const ETCD_3_5_30: [Program; 2] = [etcd_3_5_30("sid"), etcd_3_5_30("testing")];

const fn etcd_3_5_30(suite: &'static str) -> Program {
    Program {
        suite,
        path: "usr/bin/etcd",
        packages: &[Package {
            name: "etcd-server",
            version: "3.5.30-2",
            sha256: "11a4f7e350c5020b83edff5160a6063d4e56ac9cd014d21ce8916378bf96de79",
        }],
    }
}

pub(super) const ETCDCTL: Program = Program {
    suite: TRIXIE,
    path: "usr/bin/etcdctl",
    packages: &[Package {
        name: "etcd-client",
        version: "3.5.16-4",
        sha256: "7eb67e305ba2ce523a5a0b29bf88750ded3f724769c7111a83382b7909f9977b",
    }],
};

pub(super) const VIP_MANAGER_2: Program = Program {
    suite: TRIXIE,
    path: "usr/bin/vip-manager",
    packages: &[Package {
        name: "vip-manager2",
        version: "3.0.0-2+b7",
        sha256: "b62b3939217af9f5a10fa05242a902c3e23a478c260720a93ef8afde0b8fc9f9",
    }],
};

pub(super) const PROMTOOL: Program = Program {
    suite: BULLSEYE,
    path: "usr/bin/promtool",
    packages: &[Package {
        name: "prometheus",
        version: "2.24.1+ds-1+b7",
        sha256: "7f98887c0fa36e0dd81bb39abc57a9e2535c2a0dc20442a431255ebc0b87b73a",
    }],
};

/// PostgreSQL with `initdb` and `psql`, and the libraries whose versions differ in later Debian
/// releases.
pub(super) const POSTGRES: Program = Program {
    suite: BULLSEYE,
    path: "usr/lib/postgresql/13/bin/postgres",
    packages: &[
        Package {
            name: "postgresql-13",
            version: "13.16-0+deb11u1",
            sha256: "bc484764707e67d5a40b51f24e45b666f5c1c2d782ae4b48127756cb36d5c6c7",
        },
        Package {
            name: "postgresql-client-13",
            version: "13.16-0+deb11u1",
            sha256: "32a6cf969a653c6925ec396dd3e75f482a3e29e91f05b7274cadfae4d19fe169",
        },
        Package {
            name: "libpq5",
            version: "13.16-0+deb11u1",
            sha256: "d8e93538920971ed3fde36f1757d32676460419dd12619b037a0602fd3dade15",
        },
        Package {
            name: "libicu67",
            version: "67.1-7",
            sha256: "2bf5c46254f527865bfd6368e1120908755fa57d83634bd7d316c9b3cfd57303",
        },
        Package {
            name: "libssl1.1",
            version: "1.1.1w-0+deb11u1",
            sha256: "aadf8b4b197335645b230c2839b4517aa444fd2e8f434e5438c48a18857988f7",
        },
        Package {
            name: "libldap-2.4-2",
            version: "2.4.57+dfsg-3+deb11u1",
            sha256: "3d79ee84c42c1d1b58a6e0d7debc7e3c8444147b84412b8248a7789809bc3163",
        },
    ],
};

pub(super) const LINUX_5_10: Program = Program {
    suite: BULLSEYE,
    path: WHOLE,
    packages: &[Package {
        name: "linux-image-5.10.0-32-amd64",
        version: "5.10.223-1",
        sha256: "86a6792f3a03ab15a643f385830cdaa921f15e3e9c8bf63aa55a9243c62fc797",
    }],
};

pub(super) const LINUX_6_1: Program = Program {
    suite: BOOKWORM,
    path: WHOLE,
    packages: &[Package {
        name: "linux-image-6.1.0-50-amd64",
        version: "6.1.176-1",
        sha256: "7b5597492a0a65aee61985a492e6bcc3f2cde830072a0e3b3d8c7e1b90279bd3",
    }],
};

/// A value for `Program::path` that keeps all files of a single package.
const WHOLE: &str = "";
const BULLSEYE: &str = "bullseye";
const BOOKWORM: &str = "bookworm";
const TRIXIE: &str = "trixie";
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// A program, and the packages that it needs. Of a single package, only the program is kept; of
/// several packages, every file is.
pub(super) struct Program {
    /// The release of Debian that has the packages.
    suite: &'static str,
    /// The program's path in the first package.
    path: &'static str,
    packages: &'static [Package],
}

/// One version of one package, for amd64.
struct Package {
    name: &'static str,
    version: &'static str,
    sha256: &'static str,
}

impl Program {
    /// Returns the name of the file or directory in the cache.
    pub(super) fn file_name(&self) -> String {
        let program = match self.path {
            WHOLE => self.packages[0].name,
            path => path.rsplit('/').next().unwrap_or_default(),
        };
        format!("{program}-{}", self.packages[0].version)
    }

    /// Returns the program's path, given the path `kept` of its file or directory in the cache.
    pub(super) fn path_in(&self, kept: PathBuf) -> PathBuf {
        match self.packages {
            [_] => kept,
            _ => kept.join(self.path),
        }
    }

    /// Fetches the packages into `work`, and returns the path of the file or directory to keep.
    pub(super) fn fetch(&self, work: &Path) -> Result<PathBuf, String> {
        if std::env::consts::ARCH != "x86_64" {
            return Err("the sum is known for amd64 only".to_owned());
        }
        if !Path::new(KEYRING).exists() {
            return Err(format!(
                "{KEYRING} is missing (package debian-archive-keyring)"
            ));
        }
        let mut reasons = Vec::new();
        for mirror in mirrors()? {
            match self.fetch_from(&mirror, work) {
                Ok(path) => return Ok(path),
                Err(reason) => reasons.push(reason),
            }
        }
        if reasons.is_empty() {
            return Err("apt's sources name no Debian mirror".to_owned());
        }
        Err(reasons.join(", "))
    }

    fn fetch_from(&self, mirror: &str, work: &Path) -> Result<PathBuf, String> {
        let suite = self.suite;
        let configuration = temporary_root(mirror, suite, work)
            .map_err(|error| format!("a temporary apt root: {error}"))?;
        let apt = || {
            let mut command = Command::new("apt-get");
            command
                .env("APT_CONFIG", &configuration)
                .env("LC_ALL", "C")
                .current_dir(work);
            command
        };
        run(apt().args(["--quiet", "--quiet", "update"])).map_err(|reason| {
            format!("{reason} (is there a network, and does the mirror still have {suite}?)")
        })?;
        let unpacked = work.join("unpacked");
        for package in self.packages {
            let Package {
                name,
                version,
                sha256,
            } = package;
            let wanted = format!("{name}:amd64={version}");
            run(apt().args(["--quiet", "--quiet", "download", &wanted]))?;
            let file = fs::read_dir(work)
                .map_err(|error| error.to_string())?
                .filter_map(|entry| Some(entry.ok()?.path()))
                .find(|path| path.extension().is_some_and(|extension| extension == "deb"))
                .ok_or("apt-get download left no package")?;
            verify(&file, sha256)?;
            run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(&unpacked))?;
            fs::remove_file(&file).map_err(|error| error.to_string())?;
        }
        Ok(match self.packages {
            [_] => unpacked.join(self.path),
            _ => unpacked,
        })
    }
}

/// Returns the Debian mirrors in the machine's own apt sources.
fn mirrors() -> Result<Vec<String>, String> {
    let targets = run(Command::new("apt-get").args([
        "indextargets",
        "--format",
        "$(REPO_URI)",
        "Created-By: Packages",
    ]))?;
    let mut mirrors: Vec<String> = targets
        .lines()
        .map(|uri| uri.trim_end_matches('/'))
        .filter(|uri| uri.ends_with("/debian"))
        .map(str::to_owned)
        .collect();
    mirrors.dedup();
    Ok(mirrors)
}

/// Writes an apt configuration with its own sources, lists, cache and status. From the system's
/// configuration it takes only the settings for reaching the network (proxies and the like), not
/// the hooks.
fn temporary_root(mirror: &str, suite: &str, work: &Path) -> std::io::Result<PathBuf> {
    let root = work.join("apt");
    for directory in ["lists/partial", "cache/archives/partial", "parts"] {
        fs::create_dir_all(root.join(directory))?;
    }
    let sources = root.join("sources.list");
    fs::write(
        &sources,
        format!("deb [signed-by={KEYRING}] {mirror} {suite} main\n"),
    )?;
    let settings = Command::new("apt-config").arg("dump").output()?.stdout;
    let network: String = String::from_utf8_lossy(&settings)
        .lines()
        .filter(|line| line.starts_with("Acquire::http"))
        .map(|line| format!("{line}\n"))
        .collect();
    let root = root.display();
    let configuration = work.join("apt.conf");
    fs::write(
        &configuration,
        format!(
            r#"{network}
Dir::State::lists "{root}/lists";
Dir::State::status "/dev/null";
Dir::Cache "{root}/cache";
Dir::Etc::sourcelist "{}";
Dir::Etc::sourceparts "{root}/parts";
Dir::Etc::parts "{root}/parts";
Dir::Etc::preferencesparts "{root}/parts";
APT::Architecture "amd64";
APT::Architectures {{ "amd64"; }};
APT::Sandbox::User "";
Acquire::Check-Valid-Until "false";
Acquire::Languages "none";
"#,
            sources.display()
        ),
    )?;
    Ok(configuration)
}
