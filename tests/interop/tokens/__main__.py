"""Tests trust rules with the tokens of real issuers: see README.md."""

import sys
import time
import traceback
from contextlib import ExitStack

from ..support.clients import LANGUAGES, build
from ..support.entry import start_suite, to_repeat
from .openid import rotation, short_tokens, withdrawal
from .service_accounts import kubernetes

STEPS = {step.__name__: step for step in (kubernetes, rotation, short_tokens, withdrawal)}


def run(name, languages):
    """Runs a step, and returns whether it passed."""
    started = time.monotonic()
    try:
        if STEPS[name] in (kubernetes, short_tokens):
            # A build would delay the renewals of the jobs that have started.
            for language in languages:
                build(language, "driver")
        with ExitStack() as stack:
            STEPS[name](stack, languages)
    except Exception:
        traceback.print_exc()
        print(f"FAILED; {to_repeat(name, '--languages', ','.join(languages))}")
        return False
    print(f"{time.monotonic() - started:4.0f} s  passed  {name}")
    return True


def main():
    parser = start_suite(__doc__)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"default: {' '.join(STEPS)}")
    parser.add_argument("--languages", default=",".join(LANGUAGES), help="default: %(default)s")
    arguments = parser.parse_args()
    languages = arguments.languages.split(",")
    if not set(languages) <= set(LANGUAGES) or not set(arguments.steps) <= set(STEPS):
        parser.error(f"the languages are {','.join(LANGUAGES)}, and the steps {' '.join(STEPS)}")
    if left_out := [language for language in LANGUAGES if language not in languages]:
        print(f"not run: tokens in {', '.join(left_out)}")
    results = [run(name, languages) for name in arguments.steps or STEPS]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
