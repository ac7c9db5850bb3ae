import { once } from 'node:events';

import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';

import { Evermind, type HeldLock, RunOnce } from '@evermind-sh/sdk';

@Injectable()
class Jobs {
  constructor(@Inject(Evermind) private readonly evermind: Evermind) {}

  @Cron('*/5 * * * * *', { threshold: 2_000 })
  @RunOnce('endless', { minHold: 4_000 })
  async endless({ signal }: HeldLock): Promise<void> {
    console.log('running');
    await once(signal, 'abort');
    signal.throwIfAborted();
  }

  onModuleDestroy(): Promise<void> {
    return this.evermind.close();
  }
}

@Module({
  imports: [ScheduleModule.forRoot()],
  providers: [Jobs, { provide: Evermind, useFactory: () => new Evermind() }],
})
class App {}

const app = await NestFactory.createApplicationContext(App);
app.enableShutdownHooks();
