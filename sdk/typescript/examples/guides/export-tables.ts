import { setTimeout as sleep } from 'node:timers/promises';
import { Evermind } from '@evermind-sh/sdk';

const evermind = new Evermind();

async function exportTable(table: string): Promise<void> {
  await evermind.withLock('exports', { limit: 3, wait: Infinity }, async ({ signal }) => {
    console.log(`start ${table}`);
    await sleep(200, undefined, { signal }); // The work. It is aborted if the permit is lost.
    console.log(`end ${table}`);
  });
}

await Promise.all(['orders', 'users', 'invoices'].map(exportTable));
await evermind.close();
