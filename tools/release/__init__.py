"""The steps of tools/package."""
