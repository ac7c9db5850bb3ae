"""The boundary between the core, which does no I/O, and the blocking and asyncio forms."""
