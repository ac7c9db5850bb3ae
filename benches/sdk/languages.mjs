// The client program of each language, and the systems that it compares by default.
//
// A program has the arguments SYSTEM ADDRESS..., and Evermind's client reads the EVERMIND_*
// variables. For each input line "CALLERS MILLISECONDS", the program measures once and prints
// "CYCLES SECONDS CPU_SECONDS". It exits at the end of its input, and on any failed cycle.
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));

/** Runs a build step. Its output goes to stderr, because stdout is for the results. */
function run(directory, program, ...args) {
  execFileSync(program, args, { cwd: path(directory), stdio: ['ignore', 2, 2] });
}

function python(mode) {
  const interpreter = path('target/venv/bin/python');
  run('.', 'python3', '-m', 'venv', 'target/venv');
  run('python', interpreter, '-m', 'pip', 'install', '-q', '-r', 'requirements.txt');
  return [interpreter, path('python/client.py'), mode];
}

/** `build` builds the SDK and the program from this tree, and returns the program's command. */
export const LANGUAGES = {
  typescript: {
    systems: ['evermind', 'redlock', 'etcd'],
    warmUpSeconds: 10,
    build() {
      for (const directory of ['../../sdk/typescript', '.']) {
        if (!existsSync(path(`${directory}/node_modules`))) run(directory, 'npm', 'ci');
      }
      run('../../sdk/typescript/packages/sdk', 'npm', 'run', 'build');
      return [process.execPath, path('client.mjs')];
    },
  },

  python: { systems: ['evermind', 'redis'], warmUpSeconds: 5, build: () => python('threads') },

  'python-asyncio': { systems: ['evermind', 'redis'], warmUpSeconds: 5, build: () => python('asyncio') },

  go: {
    systems: ['evermind', 'redlock', 'redis'],
    warmUpSeconds: 5,
    build() {
      run('go', 'go', 'build', '-o', path('target/client'));
      return [path('target/client')];
    },
  },

  java: {
    systems: ['evermind', 'redis'],
    // The JIT compiler shares the CPU cores with the load.
    warmUpSeconds: 60,
    build() {
      const jars = path('target/jars');
      rmSync(jars, { recursive: true, force: true });
      run('../../sdk/java', 'mvn', '-B', '-q', 'install', '-DskipTests', '-pl', ':evermind-sdk', '-am');
      run('java', 'mvn', '-B', '-q', 'dependency:copy-dependencies', `-DoutputDirectory=${jars}`);
      run('java', 'javac', '-Xlint:all,-classfile', '-Werror', '-cp', `${jars}/*`, '-d', jars, 'Client.java');
      return ['java', '-cp', `${jars}:${jars}/*`, 'Client'];
    },
  },
};
