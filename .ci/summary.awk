# Reads the output of .ci/run, and prints the duration of each step, each test suite, and each
# suite's ten slowest tests.

# "== cargo test (12 s so far)" begins a step, and ends the one before it.
/^== .* \([0-9]+ s so far\)$/ {
  now = substr($(NF - 3), 2)
  if (step != "") steps = steps sprintf("%6.1f min  %s\n", (now - since) / 60, step)
  step = substr($0, 4)
  sub(/ \([0-9]+ s so far\)$/, "", step)
  since = now
}

/^ +(Running|Doc-tests) / {
  suite = $NF
  gsub(/^.*\/|-[0-9a-f]+\)$/, "", suite)
  if ($1 == "Doc-tests") suite = "doc-tests of " suite
  tests = 0
}
/^suite / { suite = $2 }

# The pattern is not anchored at the start, because the test harness may already have printed part
# of the line.
match($0, /took [0-9.]+ s: [^ ]+$/) {
  split(substr($0, RSTART), word, " ")
  seconds[++tests] = word[2] + 0
  name[tests] = word[4]
}

/runs again: / { repeated++ }

/^test result: / && $4 + $6 + $8 > 0 {
  passed += $4; failed += $6; ignored += $8
  suites = suites sprintf("%6.1f min  %s: %d passed, %d failed, %d ignored\n", $NF / 60, suite, $4, $6, $8)
  for (place = 1; place <= 10 && place <= tests; place++) {
    slowest = 1
    for (test = 2; test <= tests; test++) if (seconds[test] > seconds[slowest]) slowest = test
    slow = slow sprintf("%6.1f s    %s: %s\n", seconds[slowest], suite, name[slowest])
    seconds[slowest] = -1
  }
  tests = 0
}

END {
  if (slow != "") printf "the slowest tests:\n%s\n", slow
  if (suites != "") printf "the suites:\n%s\n", suites
  printf "the steps:\n%s\n", steps
  printf "runs that were repeated after a stall: %d\n", repeated
  if (suites != "") printf "%d passed, %d failed, %d skipped\n", passed, failed, ignored
}
