package org.kanjo.spring;

import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.SYNC;
import static java.nio.file.StandardOpenOption.TRUNCATE_EXISTING;

import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Optional;

/** Keeps each cursor in a file of one directory, which only one process may use. */
public final class FileCursorStore implements CursorStore {
  private final Path directory;

  /** Creates a store in {@code directory}, which is created when it is first needed. */
  public FileCursorStore(Path directory) {
    this.directory = directory;
  }

  @Override
  public Optional<String> load(String name) throws IOException {
    try {
      return Optional.of(Files.readString(directory.resolve(name)).strip());
    } catch (NoSuchFileException absent) {
      return Optional.empty();
    }
  }

  @Override
  public void save(String name, String cursor) throws IOException {
    Path draft = Files.createDirectories(directory).resolve(name + ".tmp");
    Files.writeString(draft, cursor + "\n", CREATE, TRUNCATE_EXISTING, SYNC);
    Files.move(draft, directory.resolve(name), StandardCopyOption.ATOMIC_MOVE);
    // A first cursor of "now" must survive a power failure. Windows cannot sync a directory.
    if (directory.getFileSystem().supportedFileAttributeViews().contains("posix")) {
      try (var entries = FileChannel.open(directory)) {
        entries.force(true);
      }
    }
  }
}
