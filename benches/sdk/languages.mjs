// The client program of each language; program.mjs describes their protocol. `build` and `command`
// combine the program of this checkout with the SDK of a tree, so a baseline runs the same workload.
import { copyFileSync, existsSync, readdirSync, rmSync } from 'node:fs';

import { path, run } from './processes.mjs';

const output = (tree, name) => path('target', tree.name, name);

function buildPython(tree) {
  const venv = output(tree, 'venv');
  if (!existsSync(venv)) run('.', 'python3', '-m', 'venv', venv);
  run(
    'python',
    `${venv}/bin/pip`,
    'install',
    '-q',
    '-r',
    'requirements.txt',
    '-e',
    `${tree.root}/sdk/python`,
  );
}

const python = (mode) => ({
  redisServers: 1,
  warmUpSeconds: 0.5,
  build: buildPython,
  command: (tree) => [output(tree, 'venv/bin/python'), path('python/client.py'), mode],
});

export const LANGUAGES = {
  typescript: {
    redisServers: 3,
    warmUpSeconds: 5,
    build(tree) {
      for (const directory of [`${tree.root}/sdk/typescript`, '.']) {
        if (!existsSync(path(directory, 'node_modules'))) run(directory, 'npm', 'ci');
      }
      run(`${tree.root}/sdk/typescript/packages/sdk`, 'npm', 'run', 'build');
    },
    command: (tree) => [process.execPath, path('client.mjs'), `${tree.root}/sdk/typescript/packages/sdk`],
  },

  python: python('threads'),

  'python-asyncio': python('asyncio'),

  java: {
    redisServers: 1,
    // The JIT compiler shares the CPU cores with the load.
    warmUpSeconds: 20,
    build(tree) {
      const [jars, sdk] = [output(tree, 'jars'), `${tree.root}/sdk/java/evermind-sdk`];
      rmSync(jars, { recursive: true, force: true });
      const goal = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies';
      for (const project of [sdk, 'java']) {
        run(project, 'mvn', '-B', '-q', goal, '-DincludeScope=compile', `-DoutputDirectory=${jars}`);
      }
      // Both trees may have one version number, so the SDK bypasses the local Maven repository.
      const root = `${sdk}/src/main/java/sh`;
      const sources = readdirSync(root, { recursive: true }).filter((name) => name.endsWith('.java'));
      run(
        root,
        'javac',
        '-encoding',
        'UTF-8',
        '-cp',
        `${jars}/*`,
        '-d',
        jars,
        path('java/Client.java'),
        ...sources,
      );
    },
    command: (tree) => ['java', '-cp', `${output(tree, 'jars')}:${output(tree, 'jars/*')}`, 'Client'],
  },

  go: {
    redisServers: 3,
    warmUpSeconds: 0.5,
    build(tree) {
      for (const name of ['go.mod', 'go.sum']) copyFileSync(path('go', name), output(tree, name));
      const modfile = `-modfile=${output(tree, 'go.mod')}`;
      run('go', 'go', 'mod', 'edit', modfile, `-replace=evermind.sh/evermind=${tree.root}/sdk/go`);
      run('go', 'go', 'build', modfile, '-o', output(tree, 'client'));
    },
    command: (tree) => [output(tree, 'client')],
  },
};
