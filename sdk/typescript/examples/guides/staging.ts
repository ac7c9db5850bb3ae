import { Evermind } from '@evermind-sh/sdk';

const evermind = new Evermind();
const staging = { anyOf: ['staging/a', 'staging/b', 'staging/c'] };
await evermind.withLock(staging, { wait: Infinity }, ({ key }) => {
  console.log(`deploying to ${key}`);
});
