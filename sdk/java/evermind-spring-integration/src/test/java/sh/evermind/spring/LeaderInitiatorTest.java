package sh.evermind.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.AbstractCandidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.events.LockWatcher;
import sh.evermind.events.Telemetry;
import sh.evermind.events.WatchRequest;
import sh.evermind.junit.DevCluster;

/** Spring's own leader election on top of Evermind. */
class LeaderInitiatorTest extends RegistryFixture {
  private final List<Member> members = new ArrayList<>();

  @AfterEach
  void stopMembers() {
    members.forEach(member -> member.initiator.stop());
  }

  @Test
  void theFollowerLeadsOnceTheLeaderStops() throws Exception {
    Member first = new Member(registry);
    HeldLock firstTerm = first.granted.take();
    Member second = new Member(rival);
    await(() -> client.get(key).orElseThrow().waiting() > 0);
    assertTrue(first.isLeader());
    assertFalse(second.isLeader());

    first.initiator.stop();
    first.revoked.take();
    assertTrue(second.granted.take().fencingToken() > firstTerm.fencingToken());
    second.initiator.stop();
    await(this::isFree);
  }

  @Test
  void aStandbyKeepsItsPlaceInTheQueueAsACandidate() throws Exception {
    new Member(registry).granted.take();
    LockWatcher events = client.watch(WatchRequest.key(key));
    Member standby = new Member(rival);
    assertEquals(Map.of("election", true), events.next().metadata());
    assertEquals("wait_ended", events.next().type());
    assertEquals("queued", events.next().type());

    // Several heartbeats pass, and then the stop must interrupt the wait.
    Thread.sleep(1_000);
    standby.initiator.stop();
    assertEquals("wait_ended", events.next().type());
    await(() -> client.get(key).orElseThrow().waiting() == 0);
    members.getFirst().initiator.stop();
    assertEquals("released", events.next().type());
  }

  @Test
  void anOrdinaryLockIsNoCandidate() throws Exception {
    registry.obtain(key).lock();
    assertEquals(Map.of(), client.get(key).orElseThrow().metadata());
    registry.obtain(key).unlock();
  }

  @Test
  void aRefusedApiKeyIsLoggedOnce(DevCluster cluster) throws Exception {
    BlockingQueue<String> warnings = new LinkedBlockingQueue<>();
    Logger logger = Logger.getLogger(EvermindLockRegistry.class.getName());
    logger.setFilter(line -> !warnings.add(new SimpleFormatter().formatMessage(line)));
    var attempts = new Semaphore(0);
    Telemetry counter =
        new Telemetry() {
          @Override
          public Acquire acquireStarted(String name) {
            return (_, _) -> attempts.release();
          }
        };
    try (Evermind refused = cluster.builder().apiKey("evk_deleted").telemetry(counter).build()) {
      Member member = new Member(new EvermindLockRegistry(refused));
      attempts.acquire(3);
      member.initiator.stop();
      String warning = warnings.take();
      assertTrue(warning.contains(key) && warning.contains("API key"), warning);
      assertEquals(List.of(), List.copyOf(warnings));
    } finally {
      logger.setFilter(null);
    }
  }

  @Test
  void theFollowerLeadsOnceTheLeaderYields() throws Exception {
    Member first = new Member(registry);
    first.granted.take();
    Member second = new Member(rival);
    // The pause after a yield: it keeps the first member from winning again.
    first.initiator.setBusyWaitMillis(HOUR.toMillis());
    first.initiator.getContext().yield();
    first.revoked.take();
    second.granted.take();
    assertFalse(first.isLeader());
  }

  @Test
  void aLeaderThatLosesItsLockIsRevokedAndCanLeadAgain() throws Exception {
    Member member = new Member(new EvermindLockRegistry(client, SHORT));
    HeldLock term = member.granted.take();
    client.release(key, term.uuid());
    member.revoked.take();
    assertTrue(member.granted.take().fencingToken() > term.fencingToken());
  }

  @Test
  void theFollowerLeadsOnceTheLeaseOfAnUnreachableLeaderExpires(DevCluster cluster)
      throws Exception {
    try (var link = new Link(cluster.endpoints().get(0));
        Evermind remote = cluster.builder().endpoints(link.endpoint()).timeout(SHORT).build()) {
      Member first = new Member(new EvermindLockRegistry(remote, SHORT));
      HeldLock term = first.granted.take();
      Member second = new Member(rival);
      link.cut();
      second.granted.take();
      assertFalse(term.isHeld());
      first.revoked.take();
      assertEquals(List.of(), List.copyOf(first.granted));
      first.initiator.stop();
    }
  }

  /** A candidate with a running initiator, which records its terms. */
  private final class Member extends AbstractCandidate {
    final BlockingQueue<HeldLock> granted = new LinkedBlockingQueue<>();
    final BlockingQueue<Context> revoked = new LinkedBlockingQueue<>();
    final LockRegistryLeaderInitiator initiator;
    private final EvermindLockRegistry locks;

    Member(EvermindLockRegistry locks) {
      super(null, key);
      this.locks = locks;
      initiator = new LockRegistryLeaderInitiator(locks, this);
      initiator.setApplicationEventPublisher(event -> {});
      initiator.setHeartBeatMillis(200);
      members.add(this);
      initiator.start();
    }

    @Override
    public void onGranted(Context context) {
      granted.add(locks.heldLock(key));
    }

    @Override
    public void onRevoked(Context context) {
      revoked.add(context);
    }

    boolean isLeader() {
      return initiator.getContext().isLeader();
    }
  }
}
