import { Evermind } from '@evermind-sh/sdk';

const evermind = new Evermind();
await evermind.withLock('report', ({ fencingToken }) => {
  console.log(`fencing token ${fencingToken}`);
});
await evermind.close();
